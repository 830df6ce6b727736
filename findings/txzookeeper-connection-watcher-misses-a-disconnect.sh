#!/usr/bin/env bash
# txzookeeper 0.9.8 with the C binding oiozookeeper 3.5.6 (PyPI) on ZooKeeper 3.8.0 (Debian): the function that is
# passed to `set_connection_watcher` is not called when the connection is lost, or when it is restored. The method's
# documentation says that the watcher is notified of changes to the connection state.
#
# The client wraps the function like a watcher of a znode, and that wrapper diverts session events to the callback of
# `set_session_callback`. The script sets both, and restarts the server. Observed on 2026-12-30:
#
#     the session callback receives: connecting, connected
#     the connection watcher receives: nothing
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
    oiozookeeper==3.5.6 txzookeeper==0.9.8 Twisted==15.5.0 zope.interface==5.5.2 >log 2>&1 || { cat log; exit 1; }
touch packages/zope/__init__.py # Python 2 has no implicit namespace packages.
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, socket, subprocess, time, zookeeper
from twisted.internet import defer, task, threads
from txzookeeper.client import ZookeeperClient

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

@defer.inlineCallbacks
def main(reactor):
    client = yield ZookeeperClient(address).connect(timeout=300)
    states, calls = defer.DeferredQueue(), []
    client.set_session_callback(lambda client, event: states.put(event.connection_state))
    client.set_connection_watcher(lambda *arguments, **keywords: calls.append(arguments))
    yield client.create("/before")
    server.kill()
    server.wait()
    received = [(yield states.get())]
    yield threads.deferToThread(start_server)
    received.append((yield states.get()))
    yield client.create("/after")  # Its reply is delivered after all earlier events.
    names = {zookeeper.CONNECTING_STATE: "connecting", zookeeper.CONNECTED_STATE: "connected"}
    print("the session callback receives: " + ", ".join(names[state] for state in received))
    print("the connection watcher receives: %s" % (calls or "nothing"))
    yield client.close()

task.react(main)
PYTHON
) || { cat log; exit 1; }
expected='the session callback receives: connecting, connected
the connection watcher receives: nothing'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
