#!/usr/bin/env bash
# Kombu 5.7.0 (PyPI), Celery's messaging library, on ZooKeeper 3.8.0 (Debian): closing a connection does not close its
# ZooKeeper session. A process that opens and closes a connection for each message therefore uses up `maxClientCnxns`,
# which is 60 for each address by default. `Connection.release`, which the `with` statement calls, is documented to
# close the connection.
#
# Each channel of the ZooKeeper transport starts a Kazoo client and never stops it. The client's threads keep the
# session alive, even after garbage collection. Observed on 2026-12-29:
#
#     kombu 5.7.0: at the start: 0 open on the server
#     kombu 5.7.0: 20 seconds after closing 20 connections: 20 open on the server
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages kombu==5.7.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, gc, re, socket, subprocess, time
from kazoo.client import KazooClient
from kombu import Connection, __version__

def connections():
    # Leave out the observer's session and the connection that carries this command.
    return int(re.search(r"Connections: (\d+)", observer.command(b"srvr"))[1]) - 2

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
print(f"kombu {__version__}: at the start: {connections()} open on the server")
for number in range(20):
    with Connection(f"zookeeper://127.0.0.1:{port}/app") as connection, connection.SimpleQueue("tasks") as queue:
        queue.put(number)
del connection, queue
gc.collect()
# Wait for twice Kazoo's default session timeout.
time.sleep(20)
print(f"kombu {__version__}: 20 seconds after closing 20 connections: {connections()} open on the server")
PYTHON
) || { cat log; exit 1; }
expected='kombu 5.7.0: at the start: 0 open on the server
kombu 5.7.0: 20 seconds after closing 20 connections: 20 open on the server'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
