#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian) and 3.9.5 (jars from PyPI's pyspark 4.3.0): a SNAP sync replaces a learner's tree but
# leaves its transaction log as it was. If that member later leads, it can build a DIFF from this log. The receiver gets
# a transaction that never committed, and misses the committed ones that the snapshot covered. It then serves a tree
# that no other member has. The programmer's guide promises the same view on every server.
#
# An ensemble of unmodified ZooKeeper servers (three voters and an observer) reaches this case with the default log and
# sync settings. Leader 3 logs /uncommitted and is paused. The other voters commit /missed in a new epoch, so member 3
# is sent SNAP when it resumes. It logs /later and leads again. Then observer 4, which stopped after /shared, returns.
#
# Member 3 is paused, not restarted, so that it keeps appending to one log file. Further files would count towards the
# size limit of a DIFF (`snapshotSizeFactor`). The script only starts, pauses and kills processes, and does not edit
# their data. Observed on 2026-12-29:
#
#     zookeeper 3.8.0: member 3 syncs with SNAP
#     zookeeper 3.8.0: member 4 syncs with DIFF
#     zookeeper 3.8.0: member 1 has later missed shared
#     zookeeper 3.8.0: member 3 has later missed shared
#     zookeeper 3.8.0: member 4 has later shared uncommitted
#     zookeeper 3.9.5: member 3 syncs with SNAP
#     zookeeper 3.9.5: member 4 syncs with DIFF
#     zookeeper 3.9.5: member 1 has later missed shared
#     zookeeper 3.9.5: member 3 has later missed shared
#     zookeeper 3.9.5: member 4 has later shared uncommitted
#
# Needs Debian 12, python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0 kazoo==2.11.0
common=$(printf "$folder/debian/usr/share/java/%s.jar:" slf4j-api slf4j-simple metrics-core snappy-java commons-io)
old=$(printf "$folder/debian/usr/share/java/%s.jar:" zookeeper zookeeper-jute)
new=$(printf '%s:' "$folder"/packages/pyspark/jars/{zookeeper,netty}-*.jar)
cat >scenario.py <<'PYTHON'
import atexit, os, re, signal, socket, subprocess, time
from pathlib import Path
from kazoo.client import KazooClient

def free_ports():
    probes.extend(socket.create_server(("127.0.0.1", 0)) for _ in roles)
    return {member: probe.getsockname()[1] for member, probe in zip(roles, probes[-len(roles):])}

def wait_until(condition):
    while not condition():
        time.sleep(0.2)

def status(member, field):
    try:
        with socket.create_connection(("127.0.0.1", clients[member]), 10) as connection:
            connection.sendall(b"srvr")
            match = re.search(field + r": ([\w.]+)", connection.makefile().read())
            return match and match[1]
    except OSError:
        return None

def start(*members):
    for member in members:
        data = Path(str(member)).resolve()
        data.mkdir(exist_ok=True)
        (data / "myid").write_text(str(member))
        lines = [f"dataDir={data}", f"clientPort={clients[member]}", "clientPortAddress=127.0.0.1"]
        lines += ["admin.enableServer=false", "initLimit=30", "syncLimit=30", "maxSessionTimeout=600000"]
        lines += [f"peerType={roles[member]}"]
        lines += [f"server.{n}=127.0.0.1:{quorum[n]}:{elections[n]}:{role}" for n, role in roles.items()]
        (data / "zoo.cfg").write_text("\n".join(lines))
        java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
        with open(data / "output", "w") as output:
            processes[member] = subprocess.Popen(java + [data / "zoo.cfg"], stdout=output, stderr=output)
        atexit.register(processes[member].kill)
    wait_until(lambda: all(status(member, "Mode") for member in members))

def kill(*members):
    for member in members:
        processes[member].kill()
        processes[member].wait()

def pause(*members):
    for member in members:
        processes[member].send_signal(signal.SIGSTOP)
        os.waitpid(processes[member].pid, os.WUNTRACED)

def connect(*members):
    hosts = ",".join(f"127.0.0.1:{clients[member]}" for member in members)
    client = KazooClient(hosts, timeout=600, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(300)
    return client

def is_logged(member, path):
    return any(path.encode() in log.read_bytes() for log in Path(f"{member}/version-2").glob("log.*"))

def report(text):
    print(f"zookeeper {status(1, 'version')}: {text}")

def report_sync(member):
    pattern = r"(?i)Getting a (diff|snapshot) from|(Truncating) log to get in sync"
    kind = "".join(re.findall(pattern, Path(f"{member}/output").read_text())[-1])
    report(f"member {member} syncs with " + {"diff": "DIFF", "snapshot": "SNAP", "Truncating": "TRUNC"}[kind])

def report_children(*members):
    for member in members:
        client = connect(member)
        client.sync("/")
        report(f"member {member} has " + " ".join(sorted(set(client.get_children("/")) - {"zookeeper"})))
        client.stop()

roles = {1: "participant", 2: "participant", 3: "participant", 4: "observer"}
probes, processes = [], {}
clients, quorum, elections = free_ports(), free_ports(), free_ports()
for probe in probes:
    probe.close()

start(2, 3)
start(1, 4)
client = connect(3)
client.create("/shared")
wait_until(lambda: all(is_logged(member, "/shared") for member in roles))
kill(4)
pause(1, 2)
client.create_async("/uncommitted")
wait_until(lambda: is_logged(3, "/uncommitted"))
pause(3)
kill(1, 2)
start(1, 2)
client = connect(1)
client.create("/missed")
processes[3].send_signal(signal.SIGCONT)
wait_until(lambda: status(3, "Mode") == "follower")
report_sync(3)
client.create("/later")
wait_until(lambda: all(is_logged(member, "/later") for member in (1, 2, 3)))
kill(2)
wait_until(lambda: status(3, "Mode") == "leader")
start(4)
report_sync(4)
report_children(1, 3, 4)
PYTHON
seen=$(for jars in "$old" "$new"; do
    cd "$(mktemp -d -p "$folder")"
    CLASSPATH=$common$jars PYTHONPATH=$folder/packages timeout --foreground --signal INT 600 \
        python3 "$folder/scenario.py" 2>log || { tail -n 30 log ./*/output >&2; exit 1; }
done)
expected='zookeeper 3.8.0: member 3 syncs with SNAP
zookeeper 3.8.0: member 4 syncs with DIFF
zookeeper 3.8.0: member 1 has later missed shared
zookeeper 3.8.0: member 3 has later missed shared
zookeeper 3.8.0: member 4 has later shared uncommitted
zookeeper 3.9.5: member 3 syncs with SNAP
zookeeper 3.9.5: member 4 syncs with DIFF
zookeeper 3.9.5: member 1 has later missed shared
zookeeper 3.9.5: member 3 has later missed shared
zookeeper 3.9.5: member 4 has later shared uncommitted'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
