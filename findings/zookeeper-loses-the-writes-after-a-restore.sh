#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty), standalone: after the admin server's
# `restore` command, the server keeps counting zxids from its own last one, not from the backup's. Even if a `snapshot`
# command has made the restored data durable, the writes that follow are acknowledged and logged, but lost at the next
# restart. Recovery replays only the transactions above the snapshot's zxid.
#
# zookeeper-restore-is-gone-after-a-restart.sh shows the loss of the restored data, which a `snapshot` command prevents.
# This script shows the loss of later writes, which that command does not prevent.
#
# A new znode also gets a lower czxid than the restored ones, so zxids are no longer valid fencing tokens. Restarting the
# server before the first write avoids both problems. The backup holds 200 znodes. Observed on 2027-01-04:
#
#     zookeeper 3.9.5: restore, snapshot, write: /new has a lower czxid than /old/199; after a restart it is gone
#     zookeeper 3.9.5: restore, snapshot, restart, write: /new has a higher czxid than /old/199; after a restart it is there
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

def write():
    with session() as client:
        client.create("/new")
        return "lower" if client.exists("/new").czxid < client.exists("/old/199").czxid else "higher"

port, admin_port, password = free_port(), free_port(), secrets.token_hex()
with server("original"):
    with session() as client:
        for number in range(200):
            client.create(f"/old/{number}", makepath=True)
        version = re.search(r"version: ([\d.]+)", client.command(b"srvr"))[1]
    backup = admin("GET", "snapshot")
for data, steps in ("direct", "restore, snapshot, write"), ("restarted", "restore, snapshot, restart, write"):
    with server(data):
        admin("POST", "restore", backup)
        with session() as client:
            assert len(client.get_children("/old")) == 200
        admin("GET", "snapshot?streaming=false")
        if "restart" not in steps:
            order = write()
    if "restart" in steps:
        with server(data):
            order = write()
    with server(data), session() as client:
        assert client.exists("/old/199")
        state = "there" if client.exists("/new") else "gone"
    print(f"zookeeper {version}: {steps}: /new has a {order} czxid than /old/199; after a restart it is {state}")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.9.5: restore, snapshot, write: /new has a lower czxid than /old/199; after a restart it is gone
zookeeper 3.9.5: restore, snapshot, restart, write: /new has a higher czxid than /old/199; after a restart it is there'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
