#!/usr/bin/env bash
# kazurator 0.2.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the connection drops while a client waits in `with mutex:`, the
# block runs although another client holds the mutex. The README presents this statement as the way to guard a critical
# section. No session has to expire.
#
# The wait loop ends when the client is disconnected, `acquire` returns False, and `__enter__` ignores the result. The
# error only comes after the block, from `release`. The waiter's znode also stays in the queue, so the mutex is
# unavailable after its holder releases it, until the waiter's session ends. Here a proxy closes the waiter's
# connection, and accepts the next one after the block has run. Observed on 2026-12-29:
#
#     kazurator 0.2.0: the waiter runs its block; the other client holds the mutex: True
#     kazurator 0.2.0: leaving the block raises: You do not own the lock: /mutex
#     kazurator 0.2.0: after the holder releases the mutex, acquire raises LockTimeout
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    kazurator==0.2.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, select, socket, subprocess, threading, time
from importlib.metadata import version
from kazoo.client import KazooClient
from kazurator import Mutex

def proxy():
    while True:
        with listener.accept()[0] as near, socket.create_connection(("127.0.0.1", port)) as far:
            with contextlib.suppress(OSError):
                while not cut.is_set():
                    for source in select.select([near, far], [], [], 0.05)[0]:
                        if not (data := source.recv(65536)):
                            raise ConnectionResetError
                        (far if source is near else near).sendall(data)
        while cut.is_set():
            time.sleep(0.05)

def cut_when_waiting():
    # Kazoo registers a watcher when the reply arrives, so the waiter has no request in flight after this loop.
    while not any(proxied._data_watchers.values()):
        time.sleep(0.05)
    cut.set()

def connect(port):
    client = KazooClient(f"127.0.0.1:{port}", timeout=60)
    client.start(300)
    return client

def report(text):
    print(f"kazurator {version('kazurator')}: {text}")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
direct = connect(port)
listener, cut = socket.create_server(("127.0.0.1", 0)), threading.Event()
threading.Thread(target=proxy, daemon=True).start()
proxied = connect(listener.getsockname()[1])
session = proxied.client_id
holder = Mutex(direct, "/mutex", timeout=1)
assert holder.acquire()
threading.Thread(target=cut_when_waiting, daemon=True).start()
try:
    with Mutex(proxied, "/mutex", timeout=120):
        report(f"the waiter runs its block; the other client holds the mutex: {holder.is_acquired}")
except RuntimeError as error:
    report(f"leaving the block raises: {error}")
cut.clear()
proxied.exists("/")
assert proxied.client_id == session
holder.release()
try:
    holder.acquire()
except Exception as error:
    report(f"after the holder releases the mutex, acquire raises {type(error).__name__}")
PYTHON
) || { cat log; exit 1; }
expected='kazurator 0.2.0: the waiter runs its block; the other client holds the mutex: True
kazurator 0.2.0: leaving the block raises: You do not own the lock: /mutex
kazurator 0.2.0: after the holder releases the mutex, acquire raises LockTimeout'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
