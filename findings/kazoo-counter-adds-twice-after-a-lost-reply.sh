#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `counter += 1` adds 2, without raising an exception, if the
# connection breaks between the write and its reply. Kazoo documents Counter updates as atomic, and each write is
# conditional on the version that was read.
#
# However, the recipe retries the read together with the write, so the second attempt adds to the result of the first.
# In this script, a proxy closes the connection instead of forwarding one reply. Observed on 2026-12-25:
#
#     kazoo 2.11.0: 0 + 1 = 1 with the reply delivered
#     kazoo 2.11.0: 0 + 1 = 2 with the reply lost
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
import atexit, socket, struct, subprocess, threading
from kazoo.client import KazooClient
from kazoo.version import __version__

SET_DATA = struct.pack(">i", 5)

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

def frame(stream):
    length = stream.read(4)
    return length + stream.read(int.from_bytes(length, "big"))

def relay():
    # No watches are set, so each request has exactly one frame in return.
    while True:
        with listener.accept()[0] as near, socket.create_connection(("127.0.0.1", port)) as far:
            with near.makefile("rb") as requests, far.makefile("rb") as replies:
                while request := frame(requests):
                    far.sendall(request)
                    reply = frame(replies)
                    if request[8:12] == SET_DATA and lose.is_set():
                        lose.clear()
                        break
                    near.sendall(reply)

port, listener, lose = free_port(), socket.create_server(("127.0.0.1", 0)), threading.Event()
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
direct = KazooClient(f"127.0.0.1:{port}", timeout=60)
direct.start(300)
threading.Thread(target=relay, daemon=True).start()
client = KazooClient(f"127.0.0.1:{listener.getsockname()[1]}", timeout=60)
client.start(300)
for fate in "delivered", "lost":
    counter = client.Counter("/" + fate)
    before = counter.value
    if fate == "lost":
        lose.set()
    counter += 1
    print(f"kazoo {__version__}: {before} + 1 = {direct.Counter('/' + fate).value} with the reply {fate}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: 0 + 1 = 1 with the reply delivered
kazoo 2.11.0: 0 + 1 = 2 with the reply lost'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
