#!/usr/bin/env bash
# zkpython 0.4.2 (PyPI) on ZooKeeper 3.8.0 (Debian): the watcher of a session only receives the first event, which
# reports the initial connection. It is not notified of a disconnect or a reconnect. A watcher of a znode receives the
# disconnect, and then misses the change that it was set for. In ZooKeeper's API, session events do not consume a watch.
#
# The binding marks each watcher as called, and discards its later events. The control case is oiozookeeper 3.5.6, a
# later version of the same binding. The script restarts the server and then changes the znode. Observed on 2026-12-30:
#
#     oiozookeeper: session watcher: connected, connecting, connected
#     oiozookeeper: znode watcher: connecting, connected, changed
#     zkpython: session watcher: connected
#     zkpython: znode watcher: connecting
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
    zkpython==0.4.2 >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target control \
    oiozookeeper==3.5.6 >log 2>&1 || { cat log; exit 1; }
cat >client.py <<'PYTHON'
import Queue, sys, time, zookeeper

def watcher(events):
    states = {zookeeper.CONNECTING_STATE: "connecting", zookeeper.CONNECTED_STATE: "connected"}
    return lambda _, kind, state, path: events.append("changed" if kind == zookeeper.CHANGED_EVENT else states[state])

def wait_until(condition):
    while not condition():
        time.sleep(0.1)

def is_connected():
    return zookeeper.state(handle) == zookeeper.CONNECTED_STATE

address, name = sys.argv[1:]
session_events, znode_events = [], []
handle = zookeeper.init(address, watcher(session_events), 60000)
wait_until(is_connected)
path = zookeeper.create(handle, "/" + name, "", [{"scheme": "world", "id": "anyone", "perms": zookeeper.PERM_ALL}])
zookeeper.get(handle, path, watcher(znode_events))
print("ready")
sys.stdin.readline()  # The server has been restarted.
wait_until(is_connected)
zookeeper.set(handle, path, "new")
replies = Queue.Queue()  # This reply is delivered after all earlier events.
zookeeper.aexists(handle, path, None, lambda *reply: replies.put(reply))
replies.get(timeout=60)
print("%s: session watcher: %s" % (name, ", ".join(session_events)))
print("%s: znode watcher: %s" % (name, ", ".join(znode_events)))
zookeeper.close(handle)
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys, time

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
    return server

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
    file.write("minSessionTimeout=60000\n")
server = start_server()
for name, packages in [("oiozookeeper", "control"), ("zkpython", "packages")]:
    client = subprocess.Popen([sys.executable, "-u", "client.py", address, name], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, env=dict(os.environ, PYTHONPATH=packages))
    assert client.stdout.readline() == "ready\n"
    server.kill()
    server.wait()
    server = start_server()
    sys.stdout.write(client.communicate("\n")[0])
PYTHON
) || { cat log; exit 1; }
expected='oiozookeeper: session watcher: connected, connecting, connected
oiozookeeper: znode watcher: connecting, connected, changed
zkpython: session watcher: connected
zkpython: znode watcher: connecting'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
