#!/usr/bin/env bash
# zoop 0.1.1 with the C binding oiozookeeper 3.5.6 (PyPI) on ZooKeeper 3.8.0 (Debian): a callback for `Event.Deleted` is
# not called when the znode is deleted. `watch` accepts this event type, and is documented to run the callback when such
# an event happens.
#
# The dispatcher reads the znode to set the next watch before it runs the callbacks. For a deleted znode that read
# raises NoNode, so the callbacks are skipped. Other watches keep working. Observed on 2026-12-30:
#
#     /config is deleted, then /other is changed
#     first callback: /other changed
#
# Needs Debian 12 on amd64, gcc, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libzookeeper-mt2=3.8.0-11+deb12u2 \
    libzookeeper-mt-dev=3.8.0-11+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 pip >log 2>&1 ||
    { cat log; exit 1; }
export LD_LIBRARY_PATH="$folder/debian/usr/lib/x86_64-linux-gnu"
# The binding uses version macros that the C client no longer defines.
export CFLAGS="-DTHREADED -DZOO_MAJOR_VERSION=3 -DZOO_MINOR_VERSION=8 -DZOO_PATCH_VERSION=0"
CFLAGS+=" -I$folder/debian/usr/include/zookeeper -L$LD_LIBRARY_PATH"
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    oiozookeeper==3.5.6 zoop==0.1.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import Queue, atexit, socket, subprocess, sys, time, zookeeper, zoop

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
    file.write("minSessionTimeout=60000\n")
start_server()
client = zoop.ZooKeeper(address)
client.connwait = 300
client.connect()
events = Queue.Queue()
names = {zoop.Event.Changed: "changed", zoop.Event.Deleted: "deleted"}
output, sys.stdout = sys.stdout, sys.stderr  # `watch` prints the znode.
for path, event in [("/config", zoop.Event.Deleted), ("/other", zoop.Event.Changed)]:
    client.create(path)
    client.watch(path, lambda path, event: events.put(path + " " + names[event]), event)
sys.stdout = output
client.delete("/config")
client.set("/other", "new")
print("/config is deleted, then /other is changed")
print("first callback: " + events.get(timeout=60))  # Events are delivered in order.
zookeeper.close(0)
PYTHON
) || { cat log; exit 1; }
expected='/config is deleted, then /other is changed
first callback: /other changed'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
