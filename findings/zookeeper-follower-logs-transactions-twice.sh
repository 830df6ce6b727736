#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): the zxids in a transaction log do not always increase. A follower that loses its
# connection while syncing requests transactions that it has already logged, and appends them to the same file a second
# time. It then serves clients as usual.
#
# A tool that reads these logs must not treat a decreasing zxid as corruption. In this script, member 1 rejoins after
# three creates, through a proxy that closes its first connection to the leader once the creates are in its log.
# ZooKeeper's own TxnLogToolkit reads the logs. Observed on 2026-12-25:
#
#     zookeeper 3.8.0: a log of member 3 has 0x100000004 0x100000005 0x100000006
#     zookeeper 3.8.0: a log of member 1 has 0x100000004 0x100000005 0x100000006 0x100000004 0x100000005 0x100000006
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libcommons-cli-java=1.5.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io commons-cli zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, re, select, socket, subprocess, threading, time
from pathlib import Path
from kazoo.client import KazooClient

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

def start(member, leader_port):
    data = Path(str(member)).resolve()
    data.mkdir(exist_ok=True)
    (data / "myid").write_text(str(member))
    lines = [f"dataDir={data}", f"clientPort={clients[member]}", "clientPortAddress=127.0.0.1", "admin.enableServer=false"]
    lines += ["initLimit=30", "syncLimit=30", "preAllocSize=64"]
    lines += [f"server.{n}=127.0.0.1:{port}:{elections[n]}" for n, port in (quorum | {3: leader_port}).items()]
    (data / "zoo.cfg").write_text("\n".join(lines))
    process = subprocess.Popen(["java", "org.apache.zookeeper.server.quorum.QuorumPeerMain", data / "zoo.cfg"], stdout=2)
    atexit.register(process.kill)
    return process

def connect(member):
    client = KazooClient(f"127.0.0.1:{clients[member]}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(300)
    return client

def wait_until_logged(name):
    while not any(name in log.read_bytes() for log in Path("1/version-2").glob("log.*")):
        time.sleep(0.1)

def relay(interrupt):
    with listener.accept()[0] as follower, socket.create_connection(("127.0.0.1", quorum[3])) as leader:
        sent = b""
        while True:
            source = select.select([follower, leader], [], [])[0][0]
            if not (data := source.recv(65536)):
                return
            if source is leader:
                sent += data
                follower.sendall(data)
            elif interrupt and b"/third" in sent:
                return wait_until_logged(b"/third")
            else:
                leader.sendall(data)

clients, quorum, elections = ({n: free_port() for n in (1, 2, 3)} for _ in range(3))
listener = socket.create_server(("127.0.0.1", 0))
start(3, quorum[3])
start(2, quorum[3])
client = connect(3)
# Member 1 needs some history, or the leader would send it a snapshot.
follower = start(1, quorum[3])
connect(1).create("/before")
wait_until_logged(b"/before")
follower.kill()
follower.wait()
for path in "/first", "/second", "/third":
    client.create(path)
start(1, listener.getsockname()[1])
relay(interrupt=True)
threading.Thread(target=relay, args=[False], daemon=True).start()
connect(1).create("/after")
wait_until_logged(b"/after")
version = re.search(r"version: ([\d.]+)", client.command(b"srvr"))[1]
for member in 3, 1:
    for log in sorted(Path(f"{member}/version-2").glob("log.*")):
        dump = subprocess.check_output(["java", "org.apache.zookeeper.server.persistence.TxnLogToolkit", log], text=True)
        if creates := re.findall(r"zxid (0x\w+) create\w* \W?/(?:first|second|third)", dump):
            print(f"zookeeper {version}: a log of member {member} has", *creates)
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.8.0: a log of member 3 has 0x100000004 0x100000005 0x100000006
zookeeper 3.8.0: a log of member 1 has 0x100000004 0x100000005 0x100000006 0x100000004 0x100000005 0x100000006'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
