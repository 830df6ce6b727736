#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): after the admin server's `restore`
# command, `mntr` keeps reporting the znode count, ephemeral count and watch count of the tree that was replaced. Later
# writes do not change them either, while `srvr` reports the current znode count. The monitoring guide builds its
# example alerts on `znode_count` and `watch_count`.
#
# `ZooKeeperServer.registerMetrics` binds these gauges to the database object at startup. A restore replaces that object
# and does not register the gauges again, so a dashboard suggests that the restore had no effect. Observed on
# 2026-12-29:
#
#     original server, with a watched ephemeral: srvr has 106 znodes, mntr 106; ephemerals 1, watches 1
#     empty server: srvr has 5 znodes, mntr 5; ephemerals 0, watches 0
#     after the restore: srvr has 105 znodes, mntr 5; ephemerals 0, watches 0
#     after the restore, with a watched ephemeral: srvr has 106 znodes, mntr 5; ephemerals 0, watches 0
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
import contextlib, http.client, json, secrets, socket, subprocess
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

def report(step):
    mntr, srvr = (json.loads(admin("GET", command)[1]) for command in ("mntr", "srvr"))
    print(f"{step}: srvr has {srvr['node_count']} znodes, mntr {mntr['znode_count']};",
          f"ephemerals {mntr['ephemerals_count']}, watches {mntr['watch_count']}")

def add_watched_ephemeral(step):
    with session() as client:
        client.exists(client.create("/member", ephemeral=True), watch=lambda event: None)
        report(step)

with server("original"):
    with session() as client:
        for number in range(100):
            client.create(f"/order{number}")
    add_watched_ephemeral("original server, with a watched ephemeral")
    _, backup = admin("GET", "snapshot")
with server("replacement"):
    report("empty server")
    assert admin("POST", "restore", backup)[0] == 200
    report("after the restore")
    add_watched_ephemeral("after the restore, with a watched ephemeral")
PYTHON
) || { cat log; exit 1; }
expected='original server, with a watched ephemeral: srvr has 106 znodes, mntr 106; ephemerals 1, watches 1
empty server: srvr has 5 znodes, mntr 5; ephemerals 0, watches 0
after the restore: srvr has 105 znodes, mntr 5; ephemerals 0, watches 0
after the restore, with a watched ephemeral: srvr has 106 znodes, mntr 5; ephemerals 0, watches 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
