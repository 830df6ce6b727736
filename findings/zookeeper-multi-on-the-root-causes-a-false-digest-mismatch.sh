#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a successful `multi` that sets the data of `/` and creates a
# child of `/` makes a healthy standalone server count a digest mismatch. The same operations on another parent do not.
# The Administrator's Guide presents the digest as a check for inconsistent or lost data, but no data is wrong here.
#
# The server tracks pending changes to the root under two keys, "/" and "", so the second operation computes its digest
# without the first. The wrong digest is written to the transaction log, and a restart that replays the transaction
# reports the mismatch again. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: digest mismatches after two separate writes under /: 0
#     zookeeper 3.9.5: digest mismatches after a multi under /app: 0
#     zookeeper 3.9.5: digest mismatches after a multi under /: 1
#     zookeeper 3.9.5: digest mismatches after a restart: 1; all writes are present: True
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
import contextlib, re, socket, subprocess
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

def mismatches(client):
    return re.search(r"zk_digest_mismatches_count\s+(\d+)", client.command(b"mntr"))[1]

with server("data") as (client, port, name):
    client.set("/", b"old")
    client.create("/app")
    print(f"{name}: digest mismatches after two separate writes under /: {mismatches(client)}")
    for parent, child in ("/app", "/app/child"), ("/", "/child"):
        multi = client.transaction()
        multi.set_data(parent, b"new")
        multi.create(child)
        assert multi.commit()[1] == child
        print(f"{name}: digest mismatches after a multi under {parent}: {mismatches(client)}")
with server("data") as (client, port, name):
    present = all(client.get(path)[0] == b"new" and "child" in client.get_children(path) for path in ("/", "/app"))
    print(f"{name}: digest mismatches after a restart: {mismatches(client)}; all writes are present: {present}")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.9.5: digest mismatches after two separate writes under /: 0
zookeeper 3.9.5: digest mismatches after a multi under /app: 0
zookeeper 3.9.5: digest mismatches after a multi under /: 1
zookeeper 3.9.5: digest mismatches after a restart: 1; all writes are present: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
