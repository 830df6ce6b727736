#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a sequential create of "/queue/" adds a child to /queue, but the same
# call in a transaction adds a sibling of /queue. Kazoo documents that both methods take the same arguments, apart from
# `makepath`.
#
# ZooKeeper appends the sequence number to the given string, so an empty prefix names a child by its number alone.
# `KazooClient.create` keeps the final slash for this purpose, and `TransactionRequest.create` removes it. The commit
# succeeds, and a consumer of the queue never sees the entry. Observed on 2026-12-31:
#
#     create: /queue/0000000000
#     transaction: /queue0000000001
#     children of /queue: 0000000000
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)

client.create("/queue")
print("create:", client.create("/queue/", sequence=True))
transaction = client.transaction()
transaction.create("/queue/", sequence=True)
print("transaction:", *transaction.commit())
print("children of /queue:", *client.get_children("/queue"))
PYTHON
) || { cat log; exit 1; }
expected='create: /queue/0000000000
transaction: /queue0000000001
children of /queue: 0000000000'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
