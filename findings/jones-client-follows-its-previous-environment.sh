#!/usr/bin/env bash
# jones 0.5.4 with Kazoo 0.6 (PyPI) on ZooKeeper 3.8.0 (Debian): after a host is moved from one environment to another,
# JonesClient still applies changes to the previous environment. A production host that used to be in staging gets the
# staging configuration as soon as somebody edits that configuration.
#
# The client starts a DataWatch each time the map of hosts changes, and never stops the earlier one. The package only
# contains the client, so the script writes the znodes itself. Observed on 2026-12-30:
#
#     web1 is in staging: the client uses staging-1
#     web1 is moved to production: the client uses production-1
#     staging is edited: the client uses staging-2
#
# Needs Debian 12, python3 with pip, micromamba, and java 17. Fails if the behaviour changes.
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

micromamba create --quiet --yes --prefix "$folder/python2" --channel conda-forge python=2.7.15 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    jones==0.5.4 kazoo==0.6 zope.interface==5.5.2
touch packages/zope/__init__.py # Python 2 has no implicit namespace packages.
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python2/bin/python - 2>log <<'PYTHON'
import Queue, atexit, json, socket, subprocess, time
from jones.client import JonesClient
from kazoo.client import KazooClient

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall("srvr")
        return "Mode:" in connection.makefile().read()
    except socket.error:
        return False

def report(step):
    updates.get(timeout=60)
    print("%s: the client uses %s" % (step, client["database"]))

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
while not is_serving():
    time.sleep(0.2)
zk = KazooClient("127.0.0.1:%d" % port, timeout=60)
zk.start(300)
hosts, views = "/services/shop/nodemaps", "/services/shop/views/"
for name in ["staging", "production"]:
    zk.create(views + name, json.dumps({"database": name + "-1"}), makepath=True)
zk.create(hosts, "web1 -> " + views + "staging")
updates = Queue.Queue()
client = JonesClient(zk, "shop", updates.put, "web1")
report("web1 is in staging")
zk.set(hosts, "web1 -> " + views + "production")
report("web1 is moved to production")
zk.set(views + "staging", json.dumps({"database": "staging-2"}))
report("staging is edited")
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='web1 is in staging: the client uses staging-1
web1 is moved to production: the client uses production-1
staging is edited: the client uses staging-2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
