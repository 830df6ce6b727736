#!/usr/bin/env bash
# ClickHouse 26.11.1.1 (PyPI's chdb-core 26.11.1) on ZooKeeper 3.8.0 (Debian): `generateSerialID` returns the same ID
# twice if one query names a series with a column and the next query names it with a literal. There is one client, and
# the queries run one after another. The function's reference still asks for a constant name, but ClickHouse's pull
# request 88270 added support for other names.
#
# The counter of a series is a znode. With a constant name, the IDs start at the stored value. With a name from a
# column, they start at the stored value plus one, so the last ID equals the new counter. Observed on 2026-12-30:
#
#     name from a literal: [0, 1, 2]; counter 3
#     name from a column: [4, 5, 6]; counter 6
#     name from a literal: [6, 7, 8]; counter 9
#
# Needs Debian 12 on amd64, python3 with pip, java 17, and 1 GB for a few minutes. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    chdb-core==26.11.1 kazoo==2.10.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
import chdb
from kazoo.client import KazooClient

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
start_server()
zk = KazooClient(address, timeout=60)
zk.start(300)
with open("clickhouse.xml", "w") as file:
    file.write("<clickhouse><zookeeper><node><host>127.0.0.1</host><port>%d</port></node></zookeeper></clickhouse>"
               % port)
database = chdb.connect("file:database?config-file=clickhouse.xml")
rows = "values('series String', 'orders', 'orders', 'orders')"
for source, name in [("literal", "'orders'"), ("column", "series"), ("literal", "'orders'")]:
    ids = str(database.query("SELECT generateSerialID(%s) FROM %s" % (name, rows), "CSV")).split()
    counter = zk.get("/clickhouse/series/orders")[0].decode()
    print("name from a %s: [%s]; counter %s" % (source, ", ".join(ids), counter))
database.close()
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='name from a literal: [0, 1, 2]; counter 3
name from a column: [4, 5, 6]; counter 6
name from a literal: [6, 7, 8]; counter 9'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
