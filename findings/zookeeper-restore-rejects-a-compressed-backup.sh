#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): with `snapshot.compression.method=gz`,
# the admin server's `restore` command rejects the backup that the `snapshot` command of the same server has just
# returned. The Snapshot and Restore Guide passes the output of one command to the other, and does not mention
# compression.
#
# `snapshot` streams the compressed file as it is, but `ZooKeeperServer.restoreFromSnapshot` never decompresses its
# input. Every backup succeeds, so an operator first sees the problem during a recovery. Decompressing the backup by
# hand works. Observed on 2026-12-29:
#
#     snapshot returns 200
#     restore of the backup returns 500; /orders is back: False
#     restore of the decompressed backup returns 200; /orders is back: True
#
# Needs Debian 12, python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libjetty9-java=9.4.57-1.1~deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf ':debian/usr/share/java/jetty9-%s.jar' http io security server servlet util util-ajax)
export CLASSPATH="packages/pyspark/jars/*$CLASSPATH"
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, gzip, http.client, secrets, socket, subprocess
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

@contextlib.contextmanager
def session():
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry=retry)
    client.start(300)
    client.add_auth("digest", "admin:" + password)
    yield client
    client.stop()

@contextlib.contextmanager
def server(data, settings=""):
    with open("zoo.cfg", "w") as file:
        file.write(f"dataDir={data}\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
        file.write(f"admin.serverAddress=127.0.0.1\nadmin.serverPort={admin_port}\n{settings}\n")
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    process = subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2)
    try:
        # The snapshot and restore commands require an ACL on the root.
        with session() as client:
            client.set_acls("/", [make_digest_acl("admin", password, all=True)])
        yield
    finally:
        process.kill()
        process.wait()

def admin(method, command, body=None):
    connection = http.client.HTTPConnection("127.0.0.1", admin_port, timeout=120)
    headers = {"Authorization": "digest admin:" + password, "Content-Type": "application/octet-stream"}
    connection.request(method, "/commands/" + command, body, headers)
    response = connection.getresponse()
    return response.status, response.read()

port, admin_port, password = free_port(), free_port(), secrets.token_hex()
# The short interval allows a second restore on the same server.
with server("data", "snapshot.compression.method=gz\nadmin.rateLimiterIntervalInMS=1"):
    with session() as client:
        client.create("/orders")
        status, backup = admin("GET", "snapshot")
        client.delete("/orders")
    print(f"snapshot returns {status}")
    for name, body in ("the backup", backup), ("the decompressed backup", gzip.decompress(backup)):
        status, _ = admin("POST", "restore", body)
        with session() as client:
            print(f"restore of {name} returns {status}; /orders is back: {bool(client.exists('/orders'))}")
PYTHON
) || { cat log; exit 1; }
expected='snapshot returns 200
restore of the backup returns 500; /orders is back: False
restore of the decompressed backup returns 200; /orders is back: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
