#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if all members of a DoubleBarrier end their sessions between `enter`
# and `leave`, the next round starts with one member too few. Kazoo documents that `enter` blocks until all members have
# joined.
#
# The `ready` znode is persistent, and only `leave` deletes it. `enter` counts all children, including `ready`. In this
# script, two members enter a barrier for two and close their sessions. A single new member then enters the same barrier.
# Observed on 2026-12-28:
#
#     kazoo 2.11.0: children after the first round: ['ready']
#     kazoo 2.11.0: a single member passes the barrier for two: True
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
import atexit, socket, subprocess, threading
from kazoo.client import KazooClient
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
members = [KazooClient(f"127.0.0.1:{port}", timeout=60) for _ in range(2)]
for member in members:
    member.start(300)
threads = [threading.Thread(target=member.DoubleBarrier("/barrier", 2).enter) for member in members]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
for member in members:
    member.stop()
print(f"kazoo {__version__}: children after the first round:", client.get_children("/barrier"))
barrier = client.DoubleBarrier("/barrier", 2)
thread = threading.Thread(target=barrier.enter, daemon=True)
thread.start()
thread.join(60)
print(f"kazoo {__version__}: a single member passes the barrier for two:", barrier.participating)
PYTHON
) || { cat log; exit 1; }
expected="kazoo 2.11.0: children after the first round: ['ready']
kazoo 2.11.0: a single member passes the barrier for two: True"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
