#!/usr/bin/env bash
# txzookeeper 0.9.8 with the C binding oiozookeeper 3.5.6 (PyPI) on ZooKeeper 3.8.0 (Debian): `ZNode.set_acl` fails with
# BadVersion directly after `get_acl` if the data of the znode has been changed once, although no other client is
# connected.
#
# The class says that it uses the version of the last read for a modification. It passes `version`, which counts changes
# to the data, while the server compares a setACL request with `aversion`. Observed on 2026-12-30:
#
#     no changes: set_acl succeeds
#     data changed before the read: set_acl raises BadVersionException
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
from twisted.internet import defer, task
from txzookeeper.client import ZookeeperClient
from txzookeeper.node import ZNode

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

@defer.inlineCallbacks
def main(reactor):
    client = yield ZookeeperClient(address).connect(timeout=300)
    for changes, case in enumerate(["no changes", "data changed before the read"]):
        node = ZNode("/node-%d" % changes, client)
        yield node.create("first")
        if changes:
            yield client.set(node.path, "second")
        acl = yield node.get_acl()
        try:
            yield node.set_acl(acl)
            print("%s: set_acl succeeds" % case)
        except zookeeper.ZooKeeperException as error:
            print("%s: set_acl raises %s" % (case, type(error).__name__))
    yield client.close()

task.react(main)
PYTHON
) || { cat log; exit 1; }
expected='no changes: set_acl succeeds
data changed before the read: set_acl raises BadVersionException'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
