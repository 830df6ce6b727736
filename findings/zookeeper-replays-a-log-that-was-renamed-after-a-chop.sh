#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): transactions that were removed with TxnLogToolkit's chop mode come back if the original
# log is kept in the same directory under a name such as log.1.orig. The server loads every file whose name starts with
# `log.` and a hexadecimal number, whatever follows the next dot.
#
# TxnLogToolkit writes its own output to that directory under such a name. This script chops a log after the creation of
# /kept, installs the result as log.1, and starts the server twice: with the original moved to another directory, and with
# the original renamed. Observed on 2026-12-28:
#
#     zookeeper 3.8.0: the toolkit writes log.1.chopped2
#     zookeeper 3.8.0: with ['log.1', 'snapshot.0'], the root has ['kept', 'zookeeper']
#     zookeeper 3.8.0: with ['log.1', 'log.1.orig', 'snapshot.0'], the root has ['kept', 'unwanted', 'zookeeper']
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libcommons-cli-java=1.5.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper commons-cli)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, shutil, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")

def start():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
    atexit.register(server.kill)
    client = KazooClient(f"127.0.0.1:{port}", timeout=60)
    client.start(300)
    return server, client

def stop(server, client):
    client.stop()
    server.kill()
    server.wait()

server, client = start()
zxid = client.exists(client.create("/kept")).czxid
client.create("/unwanted")
stop(server, client)
subprocess.run(["java", "-Xmx128m", "org.apache.zookeeper.server.persistence.TxnLogToolkit", "-c", "-z", str(zxid), "data/version-2/log.1"],
               stdout=2, check=True)
[chopped] = [name for name in os.listdir("data/version-2") if "chopped" in name]
print("zookeeper 3.8.0: the toolkit writes", chopped)
os.rename("data", "source")
for backup in ["log.1.orig", "data/version-2/log.1.orig"]:
    shutil.copytree("source", "data")
    os.rename("data/version-2/log.1", backup)
    os.rename("data/version-2/" + chopped, "data/version-2/log.1")
    files = sorted(os.listdir("data/version-2"))
    server, client = start()
    print(f"zookeeper 3.8.0: with {files}, the root has {sorted(client.get_children('/'))}")
    stop(server, client)
    shutil.rmtree("data")
PYTHON
) || { cat log; exit 1; }
expected="zookeeper 3.8.0: the toolkit writes log.1.chopped2
zookeeper 3.8.0: with ['log.1', 'snapshot.0'], the root has ['kept', 'zookeeper']
zookeeper 3.8.0: with ['log.1', 'log.1.orig', 'snapshot.0'], the root has ['kept', 'unwanted', 'zookeeper']"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
