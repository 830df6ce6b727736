#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `Queue.get` returns an entry of priority 0 after all the entries of
# priority 100 that the consumer has already listed, even if the same object has put the urgent entry. Kazoo documents
# that lower values have higher priority.
#
# Queue caches the list of children, and only lists them again when the cache is empty or an entry is missing. A single
# consumer therefore works through its whole backlog first. This script puts four entries, takes one, puts an urgent one,
# and takes the rest. LockingQueue is shown for comparison. Observed on 2026-12-28:
#
#     kazoo 2.11.0: Queue delivers a b c d urgent
#     kazoo 2.11.0: LockingQueue delivers a urgent b c d
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for kind in ["Queue", "LockingQueue"]:
    queue = getattr(client, kind)("/" + kind)
    for entry in [b"a", b"b", b"c", b"d"]:
        queue.put(entry, priority=100)
    received = []
    while len(queue):
        received.append(queue.get().decode())
        if kind == "LockingQueue":
            queue.consume()
        if len(received) == 1:
            queue.put(b"urgent", priority=0)
    print(f"kazoo {__version__}: {kind} delivers", *received)
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: Queue delivers a b c d urgent
kazoo 2.11.0: LockingQueue delivers a urgent b c d'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
