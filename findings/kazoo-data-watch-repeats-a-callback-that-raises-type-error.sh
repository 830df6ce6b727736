#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a DataWatch callback raises TypeError, it is called a second time
# for the same change, so its side effects happen twice. Other exceptions do not cause this. Kazoo documents one call for
# each change.
#
# DataWatch finds out how many arguments the callback takes by calling it with three, and with two after a TypeError. It
# cannot tell a wrong argument count from an error in the callback's body. A callback with an optional `event` parameter
# accepts both calls. Observed on 2026-12-28:
#
#     kazoo 2.11.0: the callback raises ValueError; calls for one change: 1
#     kazoo 2.11.0: the callback raises TypeError; calls for one change: 2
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
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for error in [ValueError, TypeError]:
    path = client.create("/" + error.__name__, b"first")
    calls, finished = [], threading.Event()

    def callback(data, stat, event=None):
        calls.append(data)
        if data == b"second":
            raise error()
        if data == b"third":
            finished.set()

    client.DataWatch(path, callback)
    client.set(path, b"second")
    while b"second" not in calls:
        time.sleep(0.1)
    client.set(path, b"third")
    finished.wait()
    print(f"kazoo {__version__}: the callback raises {error.__name__}; calls for one change: {calls.count(b'second')}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: the callback raises ValueError; calls for one change: 1
kazoo 2.11.0: the callback raises TypeError; calls for one change: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
