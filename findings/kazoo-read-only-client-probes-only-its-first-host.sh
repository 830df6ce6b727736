#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a client that is connected to a read-only server only moves to a
# read-write server if that server is first in its host list. Kazoo's usage guide says that such a client keeps looking
# for a read-write server.
#
# Each probe starts at the top of the list and returns after one host, whatever the answer. Here member 3 has unused
# ports as its peers' addresses, which simulates a partition. Both clients connect to it, and then members 1 and 2 start
# and form a quorum. Observed on 2026-12-31:
#
#     no quorum: hosts (1, 2, 3): CONNECTED_RO
#     no quorum: hosts (3, 2, 1): CONNECTED_RO
#     45 s after members 1 and 2 form a quorum: hosts (1, 2, 3): CONNECTED
#     45 s after members 1 and 2 form a quorum: hosts (3, 2, 1): CONNECTED_RO
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time
from kazoo.client import KazooClient

def wait_until(condition):
    while not condition():
        time.sleep(0.1)

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

def mode(member):
    try:
        with socket.create_connection(("127.0.0.1", ports[member]), 5) as connection:
            connection.sendall(b"isro")
            return connection.recv(16).decode()
    except OSError:
        return None

def member_lines():
    return "".join(f"server.{member}=127.0.0.1:{free_port()}:{free_port()}\n" for member in ports)

def start(member, peers, *flags):
    os.mkdir(f"data{member}")
    with open(f"data{member}/myid", "w") as file:
        file.write(str(member))
    with open(f"{member}.cfg", "w") as file:
        file.write(f"dataDir=data{member}\nclientPortAddress=127.0.0.1\nclientPort={ports[member]}\n{peers}")
        file.write("initLimit=20\nsyncLimit=20\nadmin.enableServer=false\n4lw.commands.whitelist=isro\n")
        file.write("localSessionsEnabled=true\n")
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    atexit.register(subprocess.Popen(["java", "-Xmx128m", *flags, main, f"{member}.cfg"], stdout=2).kill)

ports = {member: free_port() for member in (1, 2, 3)}
start(3, member_lines(), "-Dreadonlymode.enabled=true")
wait_until(lambda: mode(3) == "ro")
clients = {}
for order in (1, 2, 3), (3, 2, 1):
    clients[order] = KazooClient([f"127.0.0.1:{ports[member]}" for member in order], timeout=15, read_only=True)
    clients[order].start(300)
    print(f"no quorum: hosts {order}: {clients[order].client_state}")
peers = member_lines()
start(1, peers)
start(2, peers)
wait_until(lambda: mode(1) == mode(2) == "rw")
time.sleep(45)  # Kazoo sends a probe with each ping, about every 5 s.
for order, client in clients.items():
    print(f"45 s after members 1 and 2 form a quorum: hosts {order}: {client.client_state}")
PYTHON
) || { cat log; exit 1; }
expected='no quorum: hosts (1, 2, 3): CONNECTED_RO
no quorum: hosts (3, 2, 1): CONNECTED_RO
45 s after members 1 and 2 form a quorum: hosts (1, 2, 3): CONNECTED
45 s after members 1 and 2 form a quorum: hosts (3, 2, 1): CONNECTED_RO'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
