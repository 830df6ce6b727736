#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a TreeCache of "/" keeps listing a top-level znode after its
# deletion, and does not load the znode when it is created again. A client with a chroot uses "/" to cache all of its
# data.
#
# The cache derives the child's name by removing the parent's path and one more character, which is one too many for the
# root. The deleted entry therefore stays in its parent, and a new znode of that name looks already cached. The control
# case caches the same znodes without a chroot. Observed on 2026-12-31:
#
#     created: cache of /app: children [leader], data first
#     created: cache of /: children [leader], data first
#     deleted: cache of /app: children [], data None
#     deleted: cache of /: children [leader], data None
#     recreated: cache of /app: children [leader], data second
#     recreated: cache of /: children [leader], data None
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
import atexit, socket, subprocess, time
from kazoo.client import KazooClient
from kazoo.recipe.cache import TreeCache

def wait_until(condition):
    while not condition():
        time.sleep(0.1)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)

def synchronize():
    """Waits until both caches have processed all earlier writes."""
    for _ in range(3):
        value = str(time.time()).encode()
        client.set("/app", value)
        for root, cache in caches.items():
            wait_until(lambda: cache.get_data(root) and cache.get_data(root).data == value)

def report(when):
    synchronize()
    for root, cache in caches.items():
        node = cache.get_data(root.rstrip("/") + "/leader")
        print(f"{when}: cache of {root}: children [{', '.join(cache.get_children(root))}],",
              "data", node and node.data.decode())

client.create("/app/leader", b"first", makepath=True)
chrooted = KazooClient(f"127.0.0.1:{port}/app", timeout=60)
chrooted.start(300)
caches = {"/app": TreeCache(client, "/app"), "/": TreeCache(chrooted, "/")}
for cache in caches.values():
    cache.start()
report("created")
client.delete("/app/leader")
report("deleted")
client.create("/app/leader", b"second")
report("recreated")
PYTHON
) || { cat log; exit 1; }
expected='created: cache of /app: children [leader], data first
created: cache of /: children [leader], data first
deleted: cache of /app: children [], data None
deleted: cache of /: children [leader], data None
recreated: cache of /app: children [leader], data second
recreated: cache of /: children [leader], data None'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
