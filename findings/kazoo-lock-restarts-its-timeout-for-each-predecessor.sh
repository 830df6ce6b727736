#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `Lock.acquire(timeout=8)` can wait much longer than 8 seconds. Kazoo
# documents that it raises LockTimeout if the lock is not acquired within the timeout.
#
# The full timeout starts again whenever the contender directly ahead leaves the queue. Here four contenders ahead cancel
# at intervals of 3 seconds, while the holder keeps the lock. Observed on 2026-12-28:
#
#     kazoo 2.11.0: 0 contenders cancel: acquire(timeout=8) raises LockTimeout after less than 16 s
#     kazoo 2.11.0: 4 contenders cancel: acquire(timeout=8) raises LockTimeout after more than 16 s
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, threading, time
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, LockTimeout
from kazoo.version import __version__

TIMEOUT = 8

def wait_until_cancelled(lock):
    with contextlib.suppress(CancelledError):
        lock.acquire()

def cancel_in_reverse_order(locks):
    for lock in reversed(locks):
        time.sleep(3)
        lock.cancel()

def measure(count):
    ahead = []
    for _ in range(count):
        ahead.append(client.Lock("/lock"))
        threading.Thread(target=wait_until_cancelled, args=[ahead[-1]], daemon=True).start()
        while len(client.get_children("/lock")) < 1 + len(ahead):
            time.sleep(0.1)
    threading.Thread(target=cancel_in_reverse_order, args=[ahead], daemon=True).start()
    started = time.monotonic()
    try:
        outcome = f"returns {client.Lock('/lock').acquire(timeout=TIMEOUT)}"
    except LockTimeout:
        outcome = "raises LockTimeout"
    comparison = "more" if time.monotonic() - started > 2 * TIMEOUT else "less"
    print(f"kazoo {__version__}: {count} contenders cancel: acquire(timeout={TIMEOUT}) {outcome} after {comparison} than {2 * TIMEOUT} s")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
assert client.Lock("/lock").acquire()
measure(0)
measure(4)
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: 0 contenders cancel: acquire(timeout=8) raises LockTimeout after less than 16 s
kazoo 2.11.0: 4 contenders cancel: acquire(timeout=8) raises LockTimeout after more than 16 s'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
