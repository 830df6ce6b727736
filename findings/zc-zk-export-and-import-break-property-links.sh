#!/usr/bin/env bash
# zc.zk 2.1.0 (PyPI) on Python 2.7 and ZooKeeper 3.8.0 (Debian): `import_tree` cannot read a property link that
# `export_tree` wrote. It silently stores a broken link if the link has only a path, and raises ValueError if the link
# also names a property. The README documents both forms, and uses export and import to copy or move a tree.
#
# `export_tree` recognizes only symbolic links (`->`), so it writes a property link (`=>`) as an ordinary property, with
# an extra `=` and quotes. Observed on 2026-12-29:
#
#     zc.zk 2.1.0: threads = 3: the copy has the value 3
#     zc.zk 2.1.0: threads => /defaults: the read raises BadPropertyLink
#     zc.zk 2.1.0: threads => /defaults threads: the import raises ValueError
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
zk.import_tree("/defaults\n  threads = 3")
for name, line in [("plain", "threads = 3"), ("short", "threads => /defaults"), ("long", "threads => /defaults threads")]:
    zk.import_tree("/%s\n  %s" % (name, line))
    assert zk.properties("/" + name, watch=False)["threads"] == 3
    export = zk.export_tree("/" + name, name=name + "-copy")
    step = "import"
    try:
        zk.import_tree(export)
        step = "read"
        result = "the copy has the value %r" % zk.properties("/%s-copy" % name, watch=False)["threads"]
    except (ValueError, zc.zk.BadPropertyLink) as error:
        result = "the %s raises %s" % (step, type(error).__name__)
    print("zc.zk 2.1.0: %s: %s" % (line, result))
PYTHON
) || { cat log; exit 1; }
expected='zc.zk 2.1.0: threads = 3: the copy has the value 3
zc.zk 2.1.0: threads => /defaults: the read raises BadPropertyLink
zc.zk 2.1.0: threads => /defaults threads: the import raises ValueError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
