#!/usr/bin/env bash
# pyraft 1.0.0 with Kazoo 2.11.0 (PyPI): the ZooKeeper protocol server that pyraft includes triggers a child watch when
# a child is deleted, but not when one is created. A client that watches a group sees members leave, but not join.
#
# After a create, `ZkWorker` looks for child watches on the path of the new znode instead of the path of its parent.
# Observed on 2026-12-30:
#
#     a child is created; events: []
#     the child is deleted; events: [CHILD /group]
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
import atexit, contextlib, socket, subprocess, sys, threading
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
events = []

def report(step, change):
    # Kazoo runs callbacks in order, so the marker's event follows any event for the change.
    done = threading.Event()
    zk.get("/marker", watch=lambda event: done.set())
    zk.set("/group", b"")  # The server registers watches through its log. This write waits for them.
    change("/group/member")
    zk.set("/marker", b"")
    assert done.wait(60)
    print(f"{step}; events: [{', '.join(events)}]")

zk.create("/group")
zk.create("/marker")
zk.get_children("/group", watch=lambda event: events.append(f"{event.type} {event.path}"))
report("a child is created", zk.create)
report("the child is deleted", zk.delete)
PYTHON
) || { cat log; exit 1; }
expected='a child is created; events: []
the child is deleted; events: [CHILD /group]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
