#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a LockingQueue consumer loses its session while it holds an entry,
# `get` keeps returning that entry, even after another consumer has consumed it. Kazoo recommends `holds_lock` to detect
# a lost lock, and documents a result of False. Instead, `holds_lock` raises NoNodeError.
#
# `consume` and `release` raise the same error before they clear the cached entry, so this queue object never gets to
# the next entry. Observed on 2026-12-28:
#
#     kazoo 2.11.0: get returns first, holds_lock returns True
#     kazoo 2.11.0: after the session loss, another consumer gets first, and its consume returns True
#     kazoo 2.11.0: holds_lock raises NoNodeError, then get returns first
#     kazoo 2.11.0: consume raises NoNodeError, then get returns first
#     kazoo 2.11.0: release raises NoNodeError, then get returns first
#     kazoo 2.11.0: get on a new queue object returns second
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
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from kazoo.version import __version__

def connect(**options):
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, **options)
    client.start(300)
    return client

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
name = "kazoo " + __version__
other = connect().LockingQueue("/queue")
other.put_all([b"first", b"second"])
client, lost = connect(connection_retry={"max_tries": -1, "delay": 5}), threading.Event()
client.add_listener(lambda state: lost.set() if state == KazooState.LOST else None)
queue = client.LockingQueue("/queue")
print(f"{name}: get returns {queue.get(60).decode()}, holds_lock returns {queue.holds_lock()}")

# A second connection closes the session during the reconnection delay. The client then starts a new session.
connect(client_id=client.client_id).stop()
assert lost.wait(120)
while not client.connected:
    time.sleep(0.1)
print(f"{name}: after the session loss, another consumer gets {other.get(60).decode()}, and its consume returns {other.consume()}")
for method in queue.holds_lock, queue.consume, queue.release:
    try:
        outcome = f"returns {method()}"
    except KazooException as error:
        outcome = f"raises {type(error).__name__}"
    print(f"{name}: {method.__name__} {outcome}, then get returns {queue.get(60).decode()}")
print(f"{name}: get on a new queue object returns {client.LockingQueue('/queue').get(60).decode()}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: get returns first, holds_lock returns True
kazoo 2.11.0: after the session loss, another consumer gets first, and its consume returns True
kazoo 2.11.0: holds_lock raises NoNodeError, then get returns first
kazoo 2.11.0: consume raises NoNodeError, then get returns first
kazoo 2.11.0: release raises NoNodeError, then get returns first
kazoo 2.11.0: get on a new queue object returns second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
