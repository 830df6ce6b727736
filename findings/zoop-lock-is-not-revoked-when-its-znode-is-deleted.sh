#!/usr/bin/env bash
# zoop 0.1.1 with the C binding oiozookeeper 3.5.6 (PyPI) on ZooKeeper 3.8.0 (Debian): `Lock.revoked` stays False after
# the znode of the holder is deleted and another client has acquired the lock. The property is meant to report that the
# holder should release the lock, and the lock sets a watch on its znode for this purpose.
#
# The flag is in thread-local storage, and the watch runs on the event thread of the C client, so it cannot reach the
# flag of the holder. The other form of revocation, writing `unlock` to the znode, has no effect either. Observed on
# 2026-12-30:
#
#     the holder is asked to unlock: revoked is False
#     its znode is deleted, and a successor acquires the lock: revoked is False
#
# Needs Debian 12 on amd64, gcc, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libzookeeper-mt2=3.8.0-11+deb12u2 \
    libzookeeper-mt-dev=3.8.0-11+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 pip >log 2>&1 ||
    { cat log; exit 1; }
export LD_LIBRARY_PATH="$folder/debian/usr/lib/x86_64-linux-gnu"
# The binding uses version macros that the C client no longer defines.
export CFLAGS="-DTHREADED -DZOO_MAJOR_VERSION=3 -DZOO_MINOR_VERSION=8 -DZOO_PATCH_VERSION=0"
CFLAGS+=" -I$folder/debian/usr/include/zookeeper -L$LD_LIBRARY_PATH"
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    oiozookeeper==3.5.6 zoop==0.1.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import Queue, atexit, socket, subprocess, time, zookeeper, zoop

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
    file.write("minSessionTimeout=60000\n")
start_server()
holder, other = clients = [zoop.ZooKeeper(address) for _ in range(2)]
for client in clients:
    client.connwait = 300
    client.connect()

def is_revoked(lock):
    # Events are delivered in order, so the watch of the lock has run when this later watch runs.
    events = Queue.Queue()
    holder.get("/marker", lambda *event: events.put(event))
    other.set("/marker", "")
    events.get(timeout=60)
    return lock.revoked

def acquire(name):
    lock = zoop.Lock(holder, name)
    assert lock.acquire(timeout=60)
    return lock, lock.path + "/" + other.get_children(lock.path)[0]

other.create("/marker")
lock, znode = acquire("asked")
other.set(znode, "unlock")
print("the holder is asked to unlock: revoked is %s" % is_revoked(lock))
lock, znode = acquire("deleted")
other.delete(znode)
assert zoop.Lock(other, "deleted").acquire(timeout=60)
print("its znode is deleted, and a successor acquires the lock: revoked is %s" % is_revoked(lock))
other.close()
zookeeper.close(0)
PYTHON
) || { cat log; exit 1; }
expected='the holder is asked to unlock: revoked is False
its znode is deleted, and a successor acquires the lock: revoked is False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
