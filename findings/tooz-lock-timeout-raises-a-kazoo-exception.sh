#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its ZooKeeper driver, on ZooKeeper 3.8.0 (Debian): if another member holds a lock, `acquire`
# with a timeout raises Kazoo's LockTimeout, which is not a ToozError. `tooz.locking.Lock.acquire` is documented to
# return false if the lock is not acquired. tooz's file driver does so, and runs here for comparison.
#
# A `with` statement raises the same exception instead of tooz's LockAcquireFailed, so code that handles contention
# correctly with the file driver fails with ZooKeeper. Observed on 2026-12-28:
#
#     tooz 9.2.0, file driver: acquire(blocking=1) returns False
#     tooz 9.2.0, file driver: with lock(1) raises tooz.coordination.LockAcquireFailed
#     tooz 9.2.0, zookeeper driver: acquire(blocking=1) raises kazoo.exceptions.LockTimeout
#     tooz 9.2.0, zookeeper driver: with lock(1) raises kazoo.exceptions.LockTimeout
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages tooz==9.2.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess
from importlib.metadata import version
from tooz import coordination

def get_lock(url, member):
    coordinator = coordination.get_coordinator(url, member)
    coordinator.start()
    return coordinator.get_lock(b"lock")

def enter(lock):
    with lock(1):
        return "the lock"

def outcome(call):
    try:
        return f"returns {call()}"
    except Exception as error:
        return f"raises {type(error).__module__}.{type(error).__name__}"

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
for url in f"file://{os.getcwd()}/locks", f"zookeeper://127.0.0.1:{port}?timeout=300":
    name = f"tooz {version('tooz')}, {url.split(':')[0]} driver"
    holder, waiter = get_lock(url, b"holder"), get_lock(url, b"waiter")
    assert holder.acquire()
    print(f"{name}: acquire(blocking=1)", outcome(lambda: waiter.acquire(blocking=1)))
    print(f"{name}: with lock(1)", outcome(lambda: enter(waiter)))
    holder.release()
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0, file driver: acquire(blocking=1) returns False
tooz 9.2.0, file driver: with lock(1) raises tooz.coordination.LockAcquireFailed
tooz 9.2.0, zookeeper driver: acquire(blocking=1) raises kazoo.exceptions.LockTimeout
tooz 9.2.0, zookeeper driver: with lock(1) raises kazoo.exceptions.LockTimeout'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
