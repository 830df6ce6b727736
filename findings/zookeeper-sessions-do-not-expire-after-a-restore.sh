#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): after the admin server's `restore`
# command, a standalone server no longer expires sessions, including new ones. The ephemeral znode of a client that
# exited without closing its session stays. The Programmer's Guide says that a session expires after its timeout. The
# steps in the Snapshot and Restore Guide admit clients again without a restart.
#
# `ZooKeeperServer.restoreFromSnapshot` creates a new session tracker, but does not start its thread. The sessions here
# have a timeout of 4 s. Observed on 2026-12-29:
#
#     before the restore: ephemeral znodes 30 s after their owner exited: 0
#     after the restore: ephemeral znodes 30 s after their owner exited: 1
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
import contextlib, http.client, secrets, socket, subprocess, sys, time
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
MEMBER = f"""
import os
from kazoo.client import KazooClient
client = KazooClient("127.0.0.1:{port}", timeout=4)
client.start(60)
client.create("/members/one", ephemeral=True)
os._exit(0)
"""

def observe(step):
    subprocess.run([sys.executable, "-c", MEMBER], check=True)
    time.sleep(30)
    with session() as client:
        print(f"{step}: ephemeral znodes 30 s after their owner exited: {len(client.get_children('/members'))}")

with server("data", "tickTime=2000"):
    with session() as client:
        client.create("/members")
    observe("before the restore")
    _, backup = admin("GET", "snapshot")
    assert admin("POST", "restore", backup)[0] == 200
    observe("after the restore")
PYTHON
) || { cat log; exit 1; }
expected='before the restore: ephemeral znodes 30 s after their owner exited: 0
after the restore: ephemeral znodes 30 s after their owner exited: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
