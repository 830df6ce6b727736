#!/usr/bin/env bash
# k3zkutil 0.1.10 (PyPI) on ZooKeeper 3.8.0 (Debian): when the holder of a `ZKLock` calls `set_lock_val`, its `on_lost`
# callback runs although it still holds the lock. If the lock's znode is deleted later and another client takes the
# lock, the callback does not run.
#
# The lock treats any event of its one-time data watch as a loss, including the event for its own write, and does not
# set the watch again. In the control case, the holder does not call `set_lock_val`. Observed on 2026-12-29:
#
#     k3zkutil 0.1.10: control: on_lost calls while held: 0; after a rival took the lock: 1
#     k3zkutil 0.1.10: set_lock_val: on_lost calls while held: 1; after a rival took the lock: 0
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages k3zkutil==0.1.10 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, threading
from importlib.metadata import version
from k3zkutil import ZKLock
from kazoo.client import KazooClient

def count_losses():
    # Kazoo runs watch callbacks in order, so all earlier events have been handled when this one arrives.
    handled = threading.Event()
    client.get("/marker", watch=lambda event: handled.set())
    observer.set("/marker", b"")
    assert handled.wait(120)
    count = len(losses)
    losses.clear()
    return count

def new_lock(client, owner, **options):
    config = {"lock_dir": "/", "node_id": owner, "acl": [("user", "password", "cdrwa")]}
    return ZKLock(case, zkconf=config, zkclient=client, **options)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for each in (observer, client):
    each.add_auth("digest", "user:password")
observer.create("/marker")
losses = []
for case in ["control", "set_lock_val"]:
    holder = new_lock(client, "holder", on_lost=lambda: losses.append(True))
    holder.acquire()
    if case == "set_lock_val":
        holder.set_lock_val("step 1")
    while_held = count_losses()
    observer.delete(holder.lock_path)
    assert new_lock(observer, "rival").try_acquire()[0]
    print(f"k3zkutil {version('k3zkutil')}: {case}: on_lost calls while held: {while_held}; after a rival took the lock: {count_losses()}")
PYTHON
) || { cat log; exit 1; }
expected='k3zkutil 0.1.10: control: on_lost calls while held: 0; after a rival took the lock: 1
k3zkutil 0.1.10: set_lock_val: on_lost calls while held: 1; after a rival took the lock: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
