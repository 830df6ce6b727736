#!/usr/bin/env bash
# fusedzoo 0.1.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a single caller truncates a znode's data file and then writes a
# shorter value. Both calls succeed, but the znode ends up with the new value followed by the end of the old one. A file
# system is expected to apply the operations of one caller in order.
#
# fusedzoo rotates through a pool of sessions, two by default, and ZooKeeper only guarantees that a session reads its
# own writes. A write reads the data, patches it, and stores it without a version check, so a session on a lagging
# follower patches the data from before the truncation. The script calls the public `ZooFS` class without a mount, and
# chooses the server of each session. A relay delays the leader's packets to one follower by two seconds. The control
# case has a single session on that follower. Observed on 2026-12-31:
#
#     one session: timeout=30000 overwritten with timeout=5 is timeout=5
#     two sessions: timeout=30000 overwritten with timeout=5 is timeout=50000
#
# Needs Debian 12, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=3.12.11 pip >log 2>&1 ||
    { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    fusedzoo==0.1.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, contextlib, os, socket, subprocess, threading, time
from fusedzoo import MinMaxKazooPool, ZooFS
from kazoo.client import KazooClient

def forward(source, target, delayed):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            if delayed and lagging.is_set():
                time.sleep(2)
            target.sendall(data)

def connect(index):
    client = KazooClient(f"127.0.0.1:{client_ports[index]}", timeout=60)
    client.start(120)
    return client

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
for index in 0, 1:
    start(index, quorum_ports)
leader, _ = wait_for_leader(followers=1)
follower = 2
relayed_ports = list(quorum_ports)
relayed_ports[leader] = listener.getsockname()[1]
start(follower, relayed_ports)
listener.settimeout(120)
downstream = listener.accept()[0]
upstream = socket.create_connection(("127.0.0.1", quorum_ports[leader]))
lagging = threading.Event()
for args in (downstream, upstream, False), (upstream, downstream, True):
    threading.Thread(target=forward, args=args, daemon=True).start()
wait_for_leader(followers=2)
client = connect(leader)
for case, servers in ("one session", [follower]), ("two sessions", [leader, follower]):
    path = client.create("/config-", b"timeout=30000", sequence=True)
    sessions = map(connect, servers)
    pool = MinMaxKazooPool("127.0.0.1", min_size=len(servers), client_factory=lambda: next(sessions))
    pool.start()
    files = ZooFS(pool)
    lagging.set()
    files.truncate(f"{path}/.zk-data", 0)
    files.write_data(f"{path}/.zk-data", b"timeout=5", 0)
    lagging.clear()
    pool.stop()
    client.sync(path)
    print(f"{case}: timeout=30000 overwritten with timeout=5 is", client.get(path)[0].decode())
PYTHON
) || { cat log; exit 1; }
expected='one session: timeout=30000 overwritten with timeout=5 is timeout=5
two sessions: timeout=30000 overwritten with timeout=5 is timeout=50000'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
