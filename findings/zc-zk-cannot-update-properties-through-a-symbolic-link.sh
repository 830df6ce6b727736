#!/usr/bin/env bash
# zc.zk 2.1.0 (PyPI) on Python 2.7 and ZooKeeper 3.8.0 (Debian): a `Properties` object that was opened through a
# symbolic link can read, but its `update` raises NoNodeError. The object then returns the new value although ZooKeeper
# still has the old one. The README says that `properties` resolves links, and shows a link as the way to move a znode
# while clients use its old path.
#
# `update` changes the cached data first, and then writes to the unresolved path instead of `real_path`.
# Observed on 2026-12-29:
#
#     zc.zk 2.1.0: /direct: update succeeds; cached value: 2; stored value: 2
#     zc.zk 2.1.0: /service/link: update raises NoNodeError; cached value: 2; stored value: 1
#
# Needs Debian 12, python3 with pip, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/python2" --channel conda-forge python=2.7.15 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    zc.zk==2.1.0 zc.thread==1.0.0 kazoo==2.8.0 six==1.17.0
# Python 2 needs this file to import the namespace package.
touch packages/zc/__init__.py
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python2/bin/python - 2>log <<'PYTHON'
import atexit, socket, subprocess
import zc.zk
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient("127.0.0.1:%d" % port, timeout=60)
client.start(300)
atexit.register(client.stop)
zk = zc.zk.ZooKeeper(client)
zk.import_tree("/direct\n  threads = 1\n/target\n  threads = 1\n/service\n  link -> /target")
for path in ["/direct", "/service/link"]:
    properties = zk.properties(path)
    assert properties["threads"] == 1
    try:
        properties.update(threads=2)
        result = "succeeds"
    except NoNodeError:
        result = "raises NoNodeError"
    stored = zk.get_properties(properties.real_path)["threads"]
    print("zc.zk 2.1.0: %s: update %s; cached value: %d; stored value: %d" % (path, result, properties["threads"], stored))
PYTHON
) || { cat log; exit 1; }
expected='zc.zk 2.1.0: /direct: update succeeds; cached value: 2; stored value: 2
zc.zk 2.1.0: /service/link: update raises NoNodeError; cached value: 2; stored value: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
