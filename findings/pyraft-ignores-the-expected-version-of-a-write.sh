#!/usr/bin/env bash
# pyraft 1.0.0 with Kazoo 2.11.0 (PyPI): the ZooKeeper protocol server that pyraft includes accepts a conditional write
# or delete with a stale version. ZooKeeper answers both with `BADVERSION`. Compare-and-set loops therefore lose updates
# without an error.
#
# `ZkWorker` keeps a version for each znode, and decodes the expected version of a request, but never compares the two.
# Observed on 2026-12-30:
#
#     first set with version=0 succeeds; the znode has version 1
#     second set with version=0 succeeds; the znode has version 2
#     delete with version=0 succeeds; the znode exists: False
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyraft==1.0.0 kazoo==2.11.0
cat >server.py <<'PYTHON'
import sys
from pyraft.raft import RaftNode
from pyraft.worker.zk_worker import ZkWorker

port = int(sys.argv[1])
node = RaftNode("1", f"127.0.0.1:{port}")
node.regist_worker(2, ZkWorker(f"127.0.0.1:{port + 2}"))
node.start()
node.join()
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, sys
from kazoo.client import KazooClient

# The node uses three consecutive ports: for Redis clients, Raft, and ZooKeeper clients.
while True:
    with contextlib.suppress(OSError, OverflowError), socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
        with socket.create_server(("127.0.0.1", port + 1)), socket.create_server(("127.0.0.1", port + 2)):
            break
atexit.register(subprocess.Popen([sys.executable, "server.py", str(port)], stdout=2).kill)
zk = KazooClient(f"127.0.0.1:{port + 2}", timeout=9, connection_retry={"max_tries": -1, "max_delay": 1})
zk.start(300)
zk.create("/config", b"initial")
for attempt in ["first", "second"]:
    stat = zk.set("/config", attempt.encode(), version=0)
    print(f"{attempt} set with version=0 succeeds; the znode has version {stat.version}")
zk.delete("/config", version=0)
print("delete with version=0 succeeds; the znode exists:", zk.exists("/config") is not None)
PYTHON
) || { cat log; exit 1; }
expected='first set with version=0 succeeds; the znode has version 1
second set with version=0 succeeds; the znode has version 2
delete with version=0 succeeds; the znode exists: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
