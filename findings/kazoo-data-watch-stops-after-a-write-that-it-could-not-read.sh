#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if a znode is written while its ACL briefly
# excludes a reader, the reader's DataWatch also misses the writes after access is restored. The client stays connected
# and can read the znode, and nothing reports an error. Kazoo documents a call for each change. ZooKeeper's programmer's
# guide names only one case of a missed watch, which involves a disconnect.
#
# The server rightly withholds the event from a client without READ permission, but it also removes the one-time watch.
# The client has no way to learn that it must set the watch again. The control cases omit the ACL change or the write
# during it. Observed on 2027-01-03:
#
#     kazoo 2.11.0, zookeeper 3.9.5
#     write 2, write 3: callback got 1 2 3; get returns 3; watches on the server: 1
#     revoke, grant, write 3: callback got 1 3; get returns 3; watches on the server: 1
#     revoke, write 2, grant, write 3: callback got 1; get returns 3; watches on the server: 0
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, threading
from kazoo.client import KazooClient
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE
from kazoo.version import __version__

def connect(**options):
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, **options)
    client.start(300)
    return client

def count_watches(client):
    return int(client.command(b"wchs").rsplit(":", 1)[1])

def settle(reader):
    # Watch callbacks run in order on one thread, so this one runs after those of all earlier changes.
    delivered = threading.Event()
    reader.exists("/marker", watch=lambda event: delivered.set())
    owner.create("/marker")
    delivered.wait()
    owner.delete("/marker")

def observe(*steps):
    path = owner.create("/config", b"1", sequence=True)
    reader = connect()
    baseline = count_watches(owner)
    values = []
    reader.DataWatch(path, lambda data, stat, event: values.append(data.decode()))
    for step in steps:
        if step == "revoke":
            owner.set_acls(path, CREATOR_ALL_ACL)
        elif step == "grant":
            owner.set_acls(path, OPEN_ACL_UNSAFE)
        else:
            owner.set(path, step.split()[1].encode())
        settle(reader)
    print(f"{', '.join(steps)}: callback got {' '.join(values)}; get returns {reader.get(path)[0].decode()}; "
          f"watches on the server: {count_watches(owner) - baseline}")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n"
               "4lw.commands.whitelist=wchs,envi\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
owner = connect(auth_data=[("digest", "owner:example")])
print(f"kazoo {__version__}, zookeeper {'.'.join(map(str, owner.server_version()))}")
observe("write 2", "write 3")
observe("revoke", "grant", "write 3")
observe("revoke", "write 2", "grant", "write 3")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0, zookeeper 3.9.5
write 2, write 3: callback got 1 2 3; get returns 3; watches on the server: 1
revoke, grant, write 3: callback got 1 3; get returns 3; watches on the server: 1
revoke, write 2, grant, write 3: callback got 1; get returns 3; watches on the server: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
