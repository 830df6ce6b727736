#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `Semaphore.cancel()` does not end a pending `acquire()` unless the
# caller is the first waiter. Kazoo documents the method as cancelling a pending acquire, without such a condition.
#
# Waiters queue in an internal lock, and `cancel()` does not cancel that lock. A later waiter therefore stays blocked
# until all waiters ahead of it have left. Observed on 2026-12-26:
#
#     kazoo 2.11.0: waiter 2, 10 s after cancel(): still blocked
#     kazoo 2.11.0: waiter 1, 10 s after cancel(): CancelledError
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
import atexit, socket, subprocess, threading, time
from kazoo.client import KazooClient
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)

def connect():
    client = KazooClient(f"127.0.0.1:{port}", timeout=60)
    client.start(300)
    return client

def wait(number, semaphore):
    try:
        outcomes[number] = semaphore.acquire()
    except Exception as error:
        outcomes[number] = type(error).__name__

holder, waiters, outcomes = connect(), {}, {}
holder.Semaphore("/pool").acquire()
for number in 1, 2:
    semaphore = connect().Semaphore("/pool")
    thread = threading.Thread(target=wait, args=(number, semaphore), daemon=True)
    thread.start()
    waiters[number] = semaphore, thread
    while len(holder.get_children("/pool-__lock__")) < number:
        time.sleep(0.1)
for number in 2, 1:
    semaphore, thread = waiters[number]
    semaphore.cancel()
    thread.join(10)
    print(f"kazoo {__version__}: waiter {number}, 10 s after cancel(): {outcomes.get(number, 'still blocked')}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: waiter 2, 10 s after cancel(): still blocked
kazoo 2.11.0: waiter 1, 10 s after cancel(): CancelledError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
