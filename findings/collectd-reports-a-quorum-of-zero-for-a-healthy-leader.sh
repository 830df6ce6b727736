#!/usr/bin/env bash
# collectd 5.12.0 on ZooKeeper 3.8.0 (both Debian): the `zookeeper` plugin reports a `quorum` of 0 for a leader with two
# synced followers. The gauge is meant to be the leader's number of followers, so an alert on it fires for a healthy
# ensemble.
#
# The plugin takes the value from `zk_followers` in the reply to `mntr`, and uses 0 if that key is missing. This server
# reports `zk_learners` instead. The script takes the leader's reply and serves its counts of followers and learners to
# collectd: first with the server's keys, and then, as a control, with that one key renamed. Observed on 2026-12-31:
#
#     the leader reports: zk_learners 2, zk_synced_followers 2
#     unchanged: quorum 0, synced_followers 2
#     with zk_followers in place of zk_learners: followers 2, quorum 2, synced_followers 2
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 collectd-core=5.12.0-14
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
seen=$(timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, os, re, socket, subprocess, time

def collect(reply):
    command = ["debian/usr/sbin/collectd", "-f", "-C", "collectd.conf"]
    process = subprocess.Popen(["stdbuf", "-oL", *command], stdout=subprocess.PIPE, text=True)
    atexit.register(process.kill)
    with listener.accept()[0] as connection, connection.makefile() as request:
        assert request.readline() == "mntr\n"
        connection.sendall(reply.encode())
    gauges = {}
    for line in process.stdout:
        gauges.update(re.findall(r"/count-(\w+).*:(-?\d+)", line))
        if "quorum" in gauges:  # The plugin submits this gauge last.
            break
    process.terminate()
    process.wait()
    return ", ".join(f"{name} {value}" for name, value in sorted(gauges.items()))

def start(index, quorum_ports):
    os.mkdir(f"data{index}")
    with open(f"data{index}/myid", "w") as file:
        file.write(str(index + 1))
    with open(f"zoo{index}.cfg", "w") as file:
        file.write(f"dataDir=data{index}\nclientPortAddress=127.0.0.1\nclientPort={client_ports[index]}\n"
                   "initLimit=20\nsyncLimit=20\nadmin.enableServer=false\n4lw.commands.whitelist=mntr\n")
        for peer in range(3):
            file.write(f"server.{peer + 1}=127.0.0.1:{quorum_ports[peer]}:{election_ports[peer]}\n")
    command = ["java", "-Xmx128m", "org.apache.zookeeper.server.quorum.QuorumPeerMain", f"zoo{index}.cfg"]
    atexit.register(subprocess.Popen(command, stdout=2).kill)

def wait_for_leader(followers):
    for _ in range(600):
        for index, port in enumerate(client_ports):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 10) as connection:
                connection.sendall(b"mntr")
                reply = connection.makefile().read()
                if f"zk_synced_followers\t{followers}\n" in reply:
                    return index, reply
        time.sleep(0.3)
    raise TimeoutError("no leader")

listener = socket.create_server(("127.0.0.1", 0))
with contextlib.ExitStack() as stack:
    ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(9)]
client_ports, quorum_ports, election_ports = ports[:3], ports[3:6], ports[6:]
for index in range(3):
    start(index, quorum_ports)
_, reply = wait_for_leader(followers=2)
lines = sorted(re.findall(r"^zk_(?:followers|learners|synced_followers)\t.*\n", reply, re.MULTILINE))
print("the leader reports:", ", ".join(" ".join(line.split()) for line in lines))
with open("collectd.conf", "w") as file:
    file.write(f"""Hostname "test"
FQDNLookup false
BaseDir "{os.getcwd()}"
PluginDir "debian/usr/lib/collectd"
TypesDB "debian/usr/share/collectd/types.db"
Interval 600
WriteThreads 1
LoadPlugin csv
LoadPlugin zookeeper
<Plugin csv>
  DataDir "stdout"
</Plugin>
<Plugin zookeeper>
  Host "127.0.0.1"
  Port "{listener.getsockname()[1]}"
</Plugin>
""")
listener.settimeout(60)
counts = "".join(lines)
print("unchanged:", collect(counts))
print("with zk_followers in place of zk_learners:", collect(counts.replace("zk_learners", "zk_followers")))
PYTHON
) || { cat log; exit 1; }
expected='the leader reports: zk_learners 2, zk_synced_followers 2
unchanged: quorum 0, synced_followers 2
with zk_followers in place of zk_learners: followers 2, quorum 2, synced_followers 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
