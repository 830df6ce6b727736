#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a client that waits for a Semaphore is recorded as `b'name'` instead
# of `name`. Kazoo documents the identifier as a way to find out who the contenders are.
#
# Waiters queue in an internal lock at `lock_path`. The semaphore passes its identifier to that lock already encoded,
# and the lock calls `str()` on the bytes. The same client has the correct name once it holds a lease. Observed on
# 2026-12-26:
#
#     kazoo 2.11.0: while waiting, contenders() lists: b'worker-2'
#     kazoo 2.11.0: after acquiring, lease_holders() lists: worker-2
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

client = connect()
holder, waiter = client.Semaphore("/pool", "worker-1"), connect().Semaphore("/pool", "worker-2")
holder.acquire()
thread = threading.Thread(target=waiter.acquire, daemon=True)
thread.start()
while not (contenders := client.Lock(waiter.lock_path).contenders()):
    time.sleep(0.1)
print(f"kazoo {__version__}: while waiting, contenders() lists:", *contenders)
holder.release()
thread.join()
print(f"kazoo {__version__}: after acquiring, lease_holders() lists:", *waiter.lease_holders())
PYTHON
) || { cat log; exit 1; }
expected="kazoo 2.11.0: while waiting, contenders() lists: b'worker-2'
kazoo 2.11.0: after acquiring, lease_holders() lists: worker-2"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
