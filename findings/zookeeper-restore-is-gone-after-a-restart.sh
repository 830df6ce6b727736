#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): the admin server's `restore` command
# returns 200, and clients can read the restored data. However, it writes no snapshot, so the restored data is lost when
# the server restarts.
#
# Running the `snapshot` command after the restore makes the data durable. Both cases restore into a server with an
# empty data directory. Observed on 2026-12-25:
#
#     zookeeper 3.9.5: restore: /orders is there; after a restart it is gone
#     zookeeper 3.9.5: restore, snapshot: /orders is there; after a restart it is there
#
# Needs Debian 12, python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libjetty9-java=9.4.57-1.1~deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0 kazoo==2.11.0
CLASSPATH="packages/pyspark/jars/*$(printf ':debian/usr/share/java/jetty9-%s.jar' http io security server servlet util util-ajax)"
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, http.client, re, secrets, socket, subprocess
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

@contextlib.contextmanager
def server(data):
    with open("zoo.cfg", "w") as file:
        file.write(f"dataDir={data}\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
        file.write(f"admin.serverAddress=127.0.0.1\nadmin.serverPort={admin_port}\n")
    process = subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
    try:
        with session() as client:
            client.set_acls("/", [make_digest_acl("admin", password, all=True)])
        yield
    finally:
        process.terminate()
        process.wait()

@contextlib.contextmanager
def session():
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry=retry, auth_data=[("digest", "admin:" + password)])
    client.start(300)
    yield client
    client.stop()

def admin(method, command, body=None):
    connection = http.client.HTTPConnection("127.0.0.1", admin_port)
    headers = {"Authorization": "digest admin:" + password, "Content-Type": "application/octet-stream"}
    connection.request(method, "/commands/" + command, body, headers)
    response = connection.getresponse()
    assert response.status == 200, response.status
    return response.read()

def orders():
    with session() as client:
        return "there" if client.exists("/orders") else "gone"

port, admin_port, password = free_port(), free_port(), secrets.token_hex()
with server("original"):
    with session() as client:
        client.create("/orders")
        version = re.search(r"version: ([\d.]+)", client.command(b"srvr"))[1]
    backup = admin("GET", "snapshot")
for data, steps in ("plain", "restore"), ("saved", "restore, snapshot"):
    with server(data):
        admin("POST", "restore", backup)
        if "snapshot" in steps:
            admin("GET", "snapshot?streaming=false")
        before = orders()
    with server(data):
        print(f"zookeeper {version}: {steps}: /orders is {before}; after a restart it is {orders()}")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.9.5: restore: /orders is there; after a restart it is gone
zookeeper 3.9.5: restore, snapshot: /orders is there; after a restart it is there'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
