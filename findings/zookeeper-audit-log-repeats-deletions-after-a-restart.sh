#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): after a restart, the audit log reports the deletion of an ephemeral znode that was
# deleted before the restart. The entry is identical to the original one, apart from the time that the logger adds. Here
# a new znode with the same path exists, so the audit log ends with the successful deletion of a path that clients can
# still read. The audit log guide describes the entries as a record of operations, and does not mention repeats.
#
# Client operations are audited in the request pipeline. This entry comes from `DataTree.deleteNodes`, which also runs
# when the server replays its transaction log. The source of 3.9.5 is the same. Observed on 2026-12-29:
#
#     first run: create, ephemeralZNodeDeletionOnSessionCloseOrExpire, create; /member exists: True
#     second run, no writes: ephemeralZNodeDeletionOnSessionCloseOrExpire; /member exists: True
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
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-simple metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, re, socket, subprocess
from kazoo.client import KazooClient

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

@contextlib.contextmanager
def server(data, settings):
    port = free_port()
    with open("zoo.cfg", "w") as file:
        file.write(f"dataDir={data}\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
        file.write(f"admin.enableServer=false\n{settings}\n")
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    process = subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stderr=open("server.log", "w"))
    try:
        client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
        client.start(300)
        yield client, port
        client.stop()
    finally:
        process.kill()
        process.wait()

def report(step, client):
    exists = bool(client.exists("/member"))
    with open("server.log") as file:
        entries = re.findall(r"operation=(\w+)\tznode=/member\t.*result=success", file.read())
    print(f"{step}: {', '.join(entries)}; /member exists: {exists}")

with server("data", "audit.enable=true") as (client, port):
    owner = KazooClient(f"127.0.0.1:{port}", timeout=60)
    owner.start(60)
    owner.create("/member", ephemeral=True)
    owner.stop()
    client.create("/member")
    report("first run", client)
with server("data", "audit.enable=true") as (client, port):
    report("second run, no writes", client)
PYTHON
) || { cat log; exit 1; }
expected='first run: create, ephemeralZNodeDeletionOnSessionCloseOrExpire, create; /member exists: True
second run, no writes: ephemeralZNodeDeletionOnSessionCloseOrExpire; /member exists: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
