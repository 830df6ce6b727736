#!/usr/bin/env bash
# zookeeper-utils 0.0.3 (PyPI) with files of ZooKeeper 3.8.0 (Debian): `is-restorable` answers false for a snapshot that
# needs no transaction log, if the directory has no log. ZooKeeper restores all the data from that snapshot. The README
# says that the command checks whether the transactions made during the snapshot are available.
#
# No transaction is made during the snapshot that a server writes at startup. The command still requires a range of logged
# transactions that contains this empty range. Observed on 2026-12-28:
#
#     zookeeper-utils 0.0.3: with the log, restorable is True
#     zookeeper-utils 0.0.3: without the log, restorable is False
#     zookeeper 3.8.0: without the log, /app has the data b'saved'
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages zookeeper-utils==0.0.3 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, os, shutil, socket, subprocess, sys
from kazoo.client import KazooClient

def utils(*arguments):
    return subprocess.run([sys.executable, "packages/bin/zookeeper-utils", *arguments], capture_output=True, text=True)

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
client.create("/app", b"saved")
stop(server, client)
stop(*start())
[snapshot] = [name for name in os.listdir("data/version-2") if name.startswith("snapshot.") and name != "snapshot.0"]
os.rename("data", "source")
os.makedirs("data/version-2")
shutil.copy("source/version-2/" + snapshot, "data/version-2")
for label, directory in [("with", "source/version-2"), ("without", "data/version-2")]:
    answer = json.loads(utils("is-restorable", "--logdir", directory, f"{directory}/{snapshot}").stdout)
    print(f"zookeeper-utils 0.0.3: {label} the log, restorable is {answer['restorable']}")
server, client = start()
print("zookeeper 3.8.0: without the log, /app has the data", client.get("/app")[0])
PYTHON
) || { cat log; exit 1; }
expected="zookeeper-utils 0.0.3: with the log, restorable is True
zookeeper-utils 0.0.3: without the log, restorable is False
zookeeper 3.8.0: without the log, /app has the data b'saved'"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
