#!/usr/bin/env bash
# zeke 0.2.2 with Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `zeke --load` raises NoAuthError partway through the
# output of `zeke --dump /`, on the same server and without any ACL set by the user. Znodes whose paths sort after
# `/zookeeper/config` are not restored.
#
# The dump includes the server's own `/zookeeper` subtree in alphabetical order. `/zookeeper/config` is read-only, and
# the load stops at the first error. Observed on 2026-12-30:
#
#     dumped: / /apps /zookeeper /zookeeper/config /zookeeper/quota /zuul
#     the load exits with 1: kazoo.exceptions.NoAuthError
#     restored: /apps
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    zeke==0.2.2 kazoo==2.11.0 dnspython==2.6.1 setuptools==69.5.1
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, socket, subprocess, sys, time
from kazoo.client import KazooClient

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
start_server()

def zeke(*arguments, input=None):
    return subprocess.run([sys.executable, "-m", "zeke.zeke", "--address", address, *arguments], input=input,
                          capture_output=True, text=True)

zk = KazooClient(address, timeout=60)
zk.start(300)
paths = ["/apps", "/zuul"]
for path in paths:
    zk.create(path, b"data")
dump = zeke("--dump", "/").stdout
print("dumped:", *[json.loads(line)[0] for line in dump.splitlines()])
for path in paths:
    zk.delete(path)
load = zeke("--load", input=dump)
print(f"the load exits with {load.returncode}:", load.stderr.splitlines()[-1])
print("restored:", *filter(zk.exists, paths))
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='dumped: / /apps /zookeeper /zookeeper/config /zookeeper/quota /zuul
the load exits with 1: kazoo.exceptions.NoAuthError
restored: /apps'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
