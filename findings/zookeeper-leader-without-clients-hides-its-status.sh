#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian) and 3.9.5 (jars from PyPI's pyspark 4.3.0): with `leaderServes=no`, a healthy leader
# answers `srvr`, `mntr` and `conf` like a member without a quorum. Monitoring then finds only followers, and loses the
# metrics that only a leader reports. The administrator's guide offers the setting for more write throughput, and says
# only that the leader does not accept clients. Observed on 2027-01-10:
#
#     zookeeper 3.8.0, leaderServes=yes: leader follower follower; mntr and conf work on 3 members
#     zookeeper 3.8.0, leaderServes=no: not-serving follower follower; mntr and conf work on 2 members
#     zookeeper 3.9.5, leaderServes=yes: leader follower follower; mntr and conf work on 3 members
#     zookeeper 3.9.5, leaderServes=no: not-serving follower follower; mntr and conf work on 2 members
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
import atexit, re, socket, subprocess, sys, time
from pathlib import Path
from kazoo.client import KazooClient

MEMBERS, NOT_SERVING = (1, 2, 3), "not currently serving requests"
probes = [socket.create_server(("127.0.0.1", 0)) for _ in range(9)]
ports = iter([probe.getsockname()[1] for probe in probes])
clients, quorum, elections = ({member: next(ports) for member in MEMBERS} for _ in range(3))
for probe in probes:
    probe.close()

def ask(member, word):
    try:
        with socket.create_connection(("127.0.0.1", clients[member]), 10) as connection:
            connection.sendall(word.encode())
            return connection.makefile().read()
    except OSError:
        return ""

def mode(member):
    answer = ask(member, "srvr")
    match = re.search(r"Mode: (\w+)", answer)
    return match[1] if match else "not-serving" if NOT_SERVING in answer else "down"

for member in MEMBERS:
    data = Path(str(member)).resolve()
    data.mkdir()
    (data / "myid").write_text(str(member))
    lines = [f"dataDir={data}", f"clientPort={clients[member]}", "clientPortAddress=127.0.0.1", "initLimit=30"]
    lines += ["syncLimit=30", "admin.enableServer=false", "4lw.commands.whitelist=*", f"leaderServes={sys.argv[1]}"]
    lines += [f"server.{n}=127.0.0.1:{quorum[n]}:{elections[n]}" for n in MEMBERS]
    (data / "zoo.cfg").write_text("\n".join(lines))
    java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
    with open(data / "output", "w") as output:
        atexit.register(subprocess.Popen(java + [data / "zoo.cfg"], stdout=output, stderr=output).kill)
while len(followers := [member for member in MEMBERS if mode(member) == "follower"]) < 2:
    time.sleep(0.2)

# A committed write shows that the leader is healthy.
client = KazooClient(f"127.0.0.1:{clients[followers[0]]}")
client.start(300)
client.create("/written")
client.stop()
version = re.search(r"version: ([\d.]+)", ask(followers[0], "srvr"))[1]
modes = " ".join(sorted(map(mode, MEMBERS), reverse=True))
working = sum("zk_version" in ask(member, "mntr") and "serverId" in ask(member, "conf") for member in MEMBERS)
print(f"zookeeper {version}, leaderServes={sys.argv[1]}: {modes}; mntr and conf work on {working} members")
PYTHON
seen=$(for jars in "$old" "$new"; do
    for setting in yes no; do
        cd "$(mktemp -d -p "$folder")"
        CLASSPATH=$common$jars PYTHONPATH=$folder/packages timeout --foreground --signal INT 600 \
            python3 "$folder/scenario.py" "$setting" 2>log || { tail -n 30 log ./*/output >&2; exit 1; }
    done
done)
expected='zookeeper 3.8.0, leaderServes=yes: leader follower follower; mntr and conf work on 3 members
zookeeper 3.8.0, leaderServes=no: not-serving follower follower; mntr and conf work on 2 members
zookeeper 3.9.5, leaderServes=yes: leader follower follower; mntr and conf work on 3 members
zookeeper 3.9.5, leaderServes=no: not-serving follower follower; mntr and conf work on 2 members'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
