#!/usr/bin/env bash
# zake 0.2.2 (PyPI), a fake Kazoo client for tests: a failed transaction reports `set_data` as rolled back, but the new
# data and version remain. zake lists transactions among its features, and Kazoo documents that a transaction succeeds
# or fails as a unit. Kazoo 2.11.0 on ZooKeeper 3.8.0 (Debian) runs the same transaction for comparison.
#
# zake rolls back to a shallow copy of its znode table, and `set_data` modifies the znode in place. Observed on
# 2026-12-28:
#
#     kazoo 2.11.0: commit returns RolledBackError BadVersionError; the data is old, at version 0
#     zake 0.2.2: commit returns RolledBackError BadVersionError; the data is new, at version 1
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages zake==0.2.2 six==1.17.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from importlib.metadata import version
from kazoo.client import KazooClient
from zake.fake_client import FakeClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
for package, client in ("kazoo", KazooClient(f"127.0.0.1:{port}", timeout=60)), ("zake", FakeClient()):
    client.start(300)
    client.create("/config", b"old")
    client.create("/epoch")
    client.set("/epoch", b"next")
    transaction = client.transaction()
    transaction.set_data("/config", b"new")
    transaction.check("/epoch", 0)
    results = " ".join(type(result).__name__ for result in transaction.commit())
    data, stat = client.get("/config")
    print(f"{package} {version(package)}: commit returns {results}; the data is {data.decode()}, at version {stat.version}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: commit returns RolledBackError BadVersionError; the data is old, at version 0
zake 0.2.2: commit returns RolledBackError BadVersionError; the data is new, at version 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
