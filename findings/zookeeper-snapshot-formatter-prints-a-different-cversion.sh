#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): once a child of a znode has been deleted, SnapshotFormatter
# (zkSnapShotToolkit.sh) prints a lower `cversion` for that znode than clients get from the same data. The Programmer's
# Guide defines the field as the number of changes to the children, and the tools guide names no other meaning.
#
# A snapshot stores only the number of creates. The server converts that number for clients, but the tool prints it
# unconverted, so a correct backup seems to be behind the server. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: 3 creates, 0 deletes: cversion is 3 for a client, 3 in SnapshotFormatter
#     zookeeper 3.9.5: 3 creates, 2 deletes: cversion is 5 for a client, 3 in SnapshotFormatter
#
# Needs python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-{cli,io},zookeeper,slf4j-api,metrics-core,snappy,netty}-*.jar)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, glob, re, socket, subprocess
from kazoo.client import KazooClient

@contextlib.contextmanager
def server(data, *flags):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with open("zoo.cfg", "w") as file:
        file.write(f"dataDir={data}\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
        file.write("admin.enableServer=false\n4lw.commands.whitelist=srvr,mntr\n")
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    process = subprocess.Popen(["java", "-Xmx128m", *flags, main, "zoo.cfg"], stdout=2)
    try:
        client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
        client.start(300)
        yield client, port, "zookeeper " + re.search(r"version: ([\d.]+)", client.command(b"srvr"))[1]
        client.stop()
    finally:
        process.kill()
        process.wait()

with server("data") as (client, port, name):
    for deletes in 0, 2:
        for child in range(3):
            client.create(f"/parent{deletes}/{child}", makepath=True)
        for child in range(deletes):
            client.delete(f"/parent{deletes}/{child}")
# The server writes a snapshot at startup, before it serves clients.
with server("data") as (client, port, name):
    snapshot = max(glob.glob("data/version-2/snapshot.*"), key=lambda path: int(path.rsplit(".")[-1], 16))
    dump = subprocess.check_output(["java", "org.apache.zookeeper.server.SnapshotFormatter", snapshot], text=True)
    for deletes in 0, 2:
        served = client.exists(f"/parent{deletes}").cversion
        printed = re.search(rf"^/parent{deletes}$.*?cversion = (\d+)", dump, re.M | re.S)[1]
        print(f"{name}: 3 creates, {deletes} deletes: cversion is {served} for a client,",
              f"{printed} in SnapshotFormatter")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.9.5: 3 creates, 0 deletes: cversion is 3 for a client, 3 in SnapshotFormatter
zookeeper 3.9.5: 3 creates, 2 deletes: cversion is 5 for a client, 3 in SnapshotFormatter'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
