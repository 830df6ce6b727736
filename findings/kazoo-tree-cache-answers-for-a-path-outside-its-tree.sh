#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a TreeCache of /shard answers a query for /shard1 with the data of
# /shard/1, which is a different znode. Kazoo documents that `get_data` raises ValueError for a path outside the subtree.
#
# The cache tests whether the path starts with the root as a string, without requiring a slash after it, and looks up the
# remainder below the root. Observed on 2026-12-28:
#
#     kazoo 2.11.0: get_data(/shard/1) gives the data of /shard/1
#     kazoo 2.11.0: get_data(/shard1) gives the data of /shard/1
#     kazoo 2.11.0: get_data(/other) raises ValueError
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
import atexit, socket, subprocess, time
from kazoo.client import KazooClient
from kazoo.recipe.cache import TreeCache
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
paths = ["/shard/1", "/shard1", "/other"]
for path in paths:
    client.create(path, f"the data of {path}".encode(), makepath=True)
cache = TreeCache(client, "/shard")
cache.start()
while not cache.get_data("/shard/1"):
    time.sleep(0.1)
for path in paths:
    try:
        result = "gives " + cache.get_data(path).data.decode()
    except ValueError:
        result = "raises ValueError"
    print(f"kazoo {__version__}: get_data({path}) {result}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: get_data(/shard/1) gives the data of /shard/1
kazoo 2.11.0: get_data(/shard1) gives the data of /shard/1
kazoo 2.11.0: get_data(/other) raises ValueError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
