#!/usr/bin/env bash
# Zuul 14.3.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if an old blob is used again while a cleanup of the blob store is
# running, later cleanups no longer delete it, and they log no error. The cleanup is meant to delete every blob that is
# unused.
#
# The first cleanup correctly keeps the blob, but deletes its lock directory. `BlobStore.delete` is a transaction that
# includes that directory, so it now fails with NoNode. Kazoo returns the errors of a transaction instead of raising
# them, and Zuul ignores the result. The script follows the scheduler's steps: read the logical time, then clean up. It
# sets the minimum age of a lock directory to 0 instead of waiting for 5 minutes. Observed on 2026-12-29:
#
#     zuul 14.3.0: before the cleanup: blobs: idle, reused; errors logged: 0
#     zuul 14.3.0: cleanup 1, during which one blob is reused: blobs: reused; errors logged: 0
#     zuul 14.3.0: cleanup 2, with no blob in use: blobs: reused; errors logged: 0
#     zuul 14.3.0: cleanup 3, with no blob in use: blobs: reused; errors logged: 0
#
# Needs Debian 12, python3 (3.11) with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages zuul==14.3.0 \
    kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, logging, logging.handlers, socket, subprocess, time
from importlib.metadata import version
from zuul.zk import ZooKeeperClient
from zuul.zk.blob_store import BlobStore
from zuul.zk.components import COMPONENT_REGISTRY
from zuul.zk.zkobject import ZKContext

def report(when):
    stored = sorted(store.get(key).decode() for key in store)
    print(f"zuul {version('zuul')}: {when}: blobs: {', '.join(stored) or 'none'}; errors logged: {len(errors.buffer)}")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
client = ZooKeeperClient(f"127.0.0.1:{port}", timeout=60)
client.connect()
COMPONENT_REGISTRY.create(client)
log, errors = logging.Logger("store", logging.WARNING), logging.handlers.BufferingHandler(100)
log.addHandler(errors)
store = BlobStore(ZKContext(client, None, None, log))
store.lock_grace_period = 0
store.put(b"idle")
store.put(b"reused")
time.sleep(1)
report("before the cleanup")
start = client.getCurrentLtime()
store.put(b"reused")
store.cleanup(start, set())
report("cleanup 1, during which one blob is reused")
for number in 2, 3:
    store.cleanup(client.getCurrentLtime(), set())
    report(f"cleanup {number}, with no blob in use")
PYTHON
) || { cat log; exit 1; }
expected='zuul 14.3.0: before the cleanup: blobs: idle, reused; errors logged: 0
zuul 14.3.0: cleanup 1, during which one blob is reused: blobs: reused; errors logged: 0
zuul 14.3.0: cleanup 2, with no blob in use: blobs: reused; errors logged: 0
zuul 14.3.0: cleanup 3, with no blob in use: blobs: reused; errors logged: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
