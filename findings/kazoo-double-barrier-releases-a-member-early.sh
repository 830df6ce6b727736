#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the session of the DoubleBarrier member with the lowest znode name
# ends, a member that is waiting in `leave` returns normally while a third member is still working. Kazoo documents that
# `leave` blocks until all members have left.
#
# The waiting member wakes up and deletes its own znode a second time. `leave` catches the resulting NoNodeError and
# returns. Observed on 2026-12-28:
#
#     kazoo 2.11.0: with all sessions alive, leave blocks; in the barrier: lowest working
#     kazoo 2.11.0: after the session of lowest has ended, leave has returned; in the barrier: working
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

def start(target):
    thread = threading.Thread(target=target, daemon=True)
    thread.start()
    return thread

def connect():
    client = KazooClient(f"127.0.0.1:{port}", timeout=60)
    client.start(300)
    return client

def show(when):
    state = "blocks" if leaving.is_alive() else "has returned"
    inside = [roles[child] for child in sorted(observer.get_children("/barrier"))]
    print(f"kazoo {__version__}: {when}, leave {state}; in the barrier:", *inside)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = connect()
# The znode names are random, so the roles are assigned in name order.
members = sorted((connect().DoubleBarrier("/barrier", 3) for _ in range(3)), key=lambda member: member.node_name)
lowest, working, finished = members
roles = {lowest.node_name: "lowest", working.node_name: "working", finished.node_name: "finished"}
for thread in [start(member.enter) for member in members]:
    thread.join()
assert all(member.participating for member in members)
returned = threading.Event()
leaving = start(lambda: (finished.leave(), returned.set()))
while observer.exists(finished.create_path):
    time.sleep(0.1)
leaving.join(3)
show("with all sessions alive")
lowest.client.stop()
leaving.join(60)
assert leaving.is_alive() or returned.is_set(), "leave raised an exception"
show("after the session of lowest has ended")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: with all sessions alive, leave blocks; in the barrier: lowest working
kazoo 2.11.0: after the session of lowest has ended, leave has returned; in the barrier: working'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
