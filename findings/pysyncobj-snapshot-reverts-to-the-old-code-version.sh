#!/usr/bin/env bash
# PySyncObj 0.3.17 (PyPI), a Raft library: after `setCodeVersion(1)`, a node that restarts from a snapshot calls version
# 0 of its replicated methods again. `setCodeVersion` is documented to switch all nodes of the cluster to the new
# version.
#
# Loading a snapshot always selects the methods of version 0, and the log entry that switched the version has been
# compacted. In the control case, the node restarts from its journal alone. Observed on 2026-12-29:
#
#     pysyncobj 0.3.17: restart from the journal: method before: new; after: new; getCodeVersion: 1
#     pysyncobj 0.3.17: restart from the snapshot: method before: new; after: old; getCodeVersion: 1
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pysyncobj==0.3.17
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import socket
from importlib.metadata import version
from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated

class Service(SyncObj):
    def __init__(self, name):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        conf = SyncObjConf(autoTick=False, journalFile=f"{name}.journal", fullDumpFile=f"{name}.dump")
        super().__init__(f"127.0.0.1:{port}", [], conf)

    @replicated
    def work(self):
        return "old"

    @replicated(ver=1)
    def work(self):
        return "new"

def commit(node, method, *arguments):
    results = []
    method(*arguments, callback=lambda *result: results.append(result))
    while not results:
        node.doTick(0.05)
    [(value, error)] = results
    assert error == FAIL_REASON.SUCCESS
    return value

for source in "journal", "snapshot":
    node = Service(source)
    commit(node, node.setCodeVersion, 1)
    for _ in range(3):
        before = commit(node, node.work)
    if source == "snapshot":
        node.forceLogCompaction()
        while node.getStatus()["log_len"] > 2:
            node.doTick(0.05)
    node.destroy()
    node = Service(source)
    while not node.isReady():
        node.doTick(0.05)
    commit(node, node.work)
    after = commit(node, node.work)
    print(f"pysyncobj {version('pysyncobj')}: restart from the {source}: method before: {before}; after: {after};",
          f"getCodeVersion: {node.getCodeVersion()}")
    node.destroy()
PYTHON
) || { cat log; exit 1; }
expected='pysyncobj 0.3.17: restart from the journal: method before: new; after: new; getCodeVersion: 1
pysyncobj 0.3.17: restart from the snapshot: method before: new; after: old; getCodeVersion: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
