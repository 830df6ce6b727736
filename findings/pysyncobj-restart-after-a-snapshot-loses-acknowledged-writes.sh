#!/usr/bin/env bash
# PySyncObj 0.3.17 (PyPI), a Raft library: if a node stops after it has written a snapshot but before it has trimmed its
# journal, it discards every later write on restart, although those writes were committed and acknowledged. The
# `journalFile` option is documented to save each record when it is received, and the records are in the file.
#
# A forked process writes the snapshot while the node continues to commit. On restart, the node keeps its journal only
# if the journal starts exactly at the snapshot, and clears it otherwise. This script uses a cluster of one node and a
# clean shutdown. The state has a member that delays its own serialization, to model a large snapshot. In the control
# case, the node runs until it has trimmed the journal. Observed on 2026-12-29:
#
#     pysyncobj 0.3.17: stopped after the trim with [1, 2, 3, 4, 5]; restarted and appended 6: [1, 2, 3, 4, 5, 6]
#     pysyncobj 0.3.17: stopped before the trim with [1, 2, 3, 4, 5]; restarted and appended 6: [1, 2, 3, 6]
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pysyncobj==0.3.17
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import os, socket, time
from importlib.metadata import version
from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated

class SlowToSerialize:
    def __reduce__(self):
        deadline = time.monotonic() + 120
        while not os.path.exists("finish") and time.monotonic() < deadline:
            time.sleep(0.05)
        return SlowToSerialize, ()

class Ledger(SyncObj):
    def __init__(self, name):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        conf = SyncObjConf(autoTick=False, journalFile=f"{name}.journal", fullDumpFile=f"{name}.dump")
        super().__init__(f"127.0.0.1:{port}", [], conf)
        self.entries, self.ballast = [], SlowToSerialize()

    @replicated
    def append(self, entry):
        self.entries.append(entry)

def commit(node, entry):
    results = []
    node.append(entry, callback=lambda _, error: results.append(error))
    while not results:
        node.doTick(0.05)
    assert results == [FAIL_REASON.SUCCESS]

for name in "after", "before":
    node = Ledger(name)
    for entry in 1, 2, 3:
        commit(node, entry)
    node.forceLogCompaction()
    node.doTick()
    for entry in 4, 5:
        commit(node, entry)
    untrimmed = node.getStatus()["log_len"]
    open("finish", "w").close()
    if name == "after":
        while node.getStatus()["log_len"] >= untrimmed:
            node.doTick(0.05)
    node.destroy()
    if name == "before":
        assert os.wait()[1] == 0
    os.remove("finish")
    restarted = Ledger(name)
    commit(restarted, 6)
    print(f"pysyncobj {version('pysyncobj')}: stopped {name} the trim with {node.entries};",
          f"restarted and appended 6: {restarted.entries}")
    restarted.destroy()
PYTHON
) || { cat log; exit 1; }
expected='pysyncobj 0.3.17: stopped after the trim with [1, 2, 3, 4, 5]; restarted and appended 6: [1, 2, 3, 4, 5, 6]
pysyncobj 0.3.17: stopped before the trim with [1, 2, 3, 4, 5]; restarted and appended 6: [1, 2, 3, 6]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
