#!/usr/bin/env bash
# nd_service_registry 1.1.0 with Kazoo 2.11.0, on ZooKeeper 3.8.0 (Debian): acquire_lock does not get a lock that is
# released while it waits. It makes one non-blocking attempt, polls a local flag for the whole wait, and returns False.
# Its docstring says that it waits until a busy lock can be acquired.
#
# get_lock uses the same code, and the README's `with nd.get_lock(...)` example does not check the result. Its block
# therefore runs without the lock after any contention, however brief. Here the holder releases the lock as
# soon as the second client has failed its attempt, and that client waits for 10 seconds. Observed on 2026-12-29:
#
#     nd_service_registry 1.1.0: acquire_lock returns False; the lock was free for over 5 seconds: True
#     nd_service_registry 1.1.0: the block of get_lock runs, and another client can take the lock: True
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    nd_service_registry==1.1.0 kazoo==2.11.0 six==1.17.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, threading, time
from kazoo.client import KazooClient
from nd_service_registry import KazooServiceRegistry

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(server.kill)
address = f"127.0.0.1:{port}"
other = KazooClient(address, timeout=60)
other.start(300)
registry = KazooServiceRegistry(server=address, timeout=60)
released = {}

def hold_until_contended(path):
    # The package's lock is a Kazoo semaphore. Each attempt creates and deletes a znode under this second path.
    holder = other.Semaphore(path)
    holder.acquire()
    attempts = lambda: other.exists(holder.lock_path).cversion
    before = attempts()

    def release():
        while attempts() < before + 2:
            time.sleep(0.05)
        holder.release()
        released[path] = time.monotonic()

    threading.Thread(target=release, daemon=True).start()

hold_until_contended("/first")
acquired = registry.acquire_lock("/first", wait=10)
free = time.monotonic() - released["/first"]
print(f"nd_service_registry 1.1.0: acquire_lock returns {acquired}; the lock was free for over 5 seconds: {free > 5}")
hold_until_contended("/second")
with registry.get_lock("/second", wait=10):
    taken = other.Semaphore("/second").acquire(blocking=False)
    print("nd_service_registry 1.1.0: the block of get_lock runs, and another client can take the lock:", taken)
PYTHON
) || { cat log; exit 1; }
expected='nd_service_registry 1.1.0: acquire_lock returns False; the lock was free for over 5 seconds: True
nd_service_registry 1.1.0: the block of get_lock runs, and another client can take the lock: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
