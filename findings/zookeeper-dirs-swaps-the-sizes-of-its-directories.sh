#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): `dirs` reports the size of `dataLogDir` as `datadir_size`, and the size of `dataDir`
# as `logdir_size`. An operator who keeps the transaction log on its own device, as the Administrator's Guide
# recommends, therefore sees the growth of each disk under the name of the other.
#
# `ZooKeeperServer.getDataDirSize` calls `FileTxnSnapLog.getDataDir`, which despite its name returns the log directory.
# The source of 3.9.5 has the two the right way round, so the values change places after an upgrade. Observed on
# 2026-12-29:
#
#     datadir_size is the size of: dataLogDir
#     logdir_size is the size of: dataDir
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, pathlib, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
address = f"127.0.0.1:{port}"
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
    file.write("dataLogDir=transactions\npreAllocSize=64\n4lw.commands.whitelist=dirs\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(address, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
client.start(300)

def ask(word):
    with socket.create_connection(("127.0.0.1", port), 120) as connection:
        connection.sendall(word.encode())
        return connection.makefile().read()

def size(directory):
    return sum(file.stat().st_size for file in pathlib.Path(directory, "version-2").iterdir())

client.create("/a", b"data")
settings = {size("data"): "dataDir", size("transactions"): "dataLogDir"}
for line in ask("dirs").splitlines():
    name, value = line.split(": ")
    print(f"{name} is the size of: {settings.get(int(value))}")
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='datadir_size is the size of: dataLogDir
logdir_size is the size of: dataDir'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
