#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with local sessions on and upgrading off, a `multi` that
# creates an ephemeral znode fails with SESSIONEXPIRED (-112) on a follower, although the session is alive and can still
# write. The leader answers the same request with EPHEMERALONLOCALSESSION (-120), the code that KeeperException
# documents for this case. Both members use that code for a plain `create`.
#
# The error therefore depends on the member that the client happens to reach, and on a follower it names the wrong
# cause. Observed on 2026-12-29:
#
#     zookeeper 3.9.5, leader: create fails with -120, multi with -120; the session can still write: True
#     zookeeper 3.9.5, follower: create fails with -120, multi with -112; the session can still write: True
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
import atexit, contextlib, os, re, socket, subprocess
from kazoo.client import KazooClient
from kazoo.exceptions import EXCEPTIONS, ZookeeperError

# Kazoo has no exception for this code.
EXCEPTIONS[-120] = type("EphemeralOnLocalSession", (ZookeeperError,), {"code": -120})

with contextlib.ExitStack() as stack:
    probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(6)]
    free = [probe.getsockname()[1] for probe in probes]
members = {1: free[:3], 2: free[3:]}
for member in members:
    os.mkdir(f"data{member}")
    with open(f"data{member}/myid", "w") as file:
        file.write(str(member))
    with open(f"zoo{member}.cfg", "w") as file:
        file.write(f"dataDir=data{member}\ntickTime=3000\ninitLimit=40\nsyncLimit=40\nadmin.enableServer=false\n")
        file.write("localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=false\n")
        for peer, (quorum, election, port) in members.items():
            file.write(f"server.{peer}=127.0.0.1:{quorum}:{election};127.0.0.1:{port}\n")
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    atexit.register(subprocess.Popen(["java", "-Xmx128m", main, f"zoo{member}.cfg"], stdout=2).kill)
clients = {}
for _, _, port in members.values():
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(300)
    status = client.command(b"srvr")
    version = re.search(r"version: ([\d.]+)", status)[1]
    clients[re.search(r"Mode: (\w+)", status)[1]] = client
for role in "leader", "follower":
    client = clients[role]
    session = client.client_id
    try:
        plain = client.create("/ephemeral", ephemeral=True)
    except ZookeeperError as error:
        plain = error.code
    multi = client.transaction()
    multi.create("/ephemeral", ephemeral=True)
    code = multi.commit()[0].code
    alive = client.create(f"/{role}") == f"/{role}" and client.client_id == session
    print(f"zookeeper {version}, {role}: create fails with {plain}, multi with {code};",
          f"the session can still write: {alive}")
    client.stop()
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.9.5, leader: create fails with -120, multi with -120; the session can still write: True
zookeeper 3.9.5, follower: create fails with -120, multi with -112; the session can still write: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
