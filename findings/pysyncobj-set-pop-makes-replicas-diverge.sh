#!/usr/bin/env bash
# PySyncObj 0.3.17 (PyPI), a Raft library: `ReplSet.pop` removes a different string on each replica, so the replicas of
# the set differ from then on, without an error. Two nodes can then pop the same element. The method is documented to
# remove an arbitrary element, but the purpose of the class is that all nodes have the same set.
#
# The log records the call, not the element, and each replica calls `pop` on its own Python set. The order of a set of
# strings depends on the hash seed, which is random for each process by default. This script fixes the seeds to be
# repeatable. In the control case, both processes have the same seed. Observed on 2026-12-29:
#
#     pysyncobj 0.3.17: seeds 1 and 1: node 1 pops d; the replicas have abc and abc; node 2 pops abc
#     pysyncobj 0.3.17: seeds 1 and 2: node 1 pops d; the replicas have abc and abd; node 2 pops abd
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pysyncobj==0.3.17
cat >replica.py <<'PYTHON'
import sys
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.batteries import ReplSet

jobs = ReplSet()
conf = SyncObjConf(raftMinTimeout=3, raftMaxTimeout=6, connectionTimeout=30, connectionRetryTime=0.5)
node = SyncObj(sys.argv[1], [sys.argv[2]], conf, consumers=[jobs])
for line in sys.stdin:
    command, *arguments = line.split()
    if command == "add":
        print(jobs.update(arguments, sync=True), flush=True)
    elif command == "pop":
        print(jobs.pop(sync=True), flush=True)
    else:
        # An empty update returns when this replica has applied all earlier entries.
        jobs.update([], sync=True)
        print("".join(sorted(jobs.rawData())), flush=True)
node.destroy_synchronous()
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys
from importlib.metadata import version

def start(seed, *addresses):
    replica = subprocess.Popen([sys.executable, "replica.py", *addresses], stdin=subprocess.PIPE,
                               stdout=subprocess.PIPE, text=True, env=os.environ | {"PYTHONHASHSEED": seed})
    atexit.register(replica.kill)
    return replica

def call(replica, command):
    print(command, file=replica.stdin, flush=True)
    return replica.stdout.readline().strip()

for seeds in ("1", "1"), ("1", "2"):
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        addresses = [f"127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two)]
    first, second = start(seeds[0], *addresses), start(seeds[1], *reversed(addresses))
    call(first, "add a b c d")
    popped = call(first, "pop")
    sets = call(first, "list"), call(second, "list")
    rest = "".join(sorted(call(second, "pop") for _ in range(3)))
    print(f"pysyncobj {version('pysyncobj')}: seeds {' and '.join(seeds)}: node 1 pops {popped};",
          f"the replicas have {' and '.join(sets)}; node 2 pops {rest}")
    for replica in first, second:
        replica.communicate()
PYTHON
) || { cat log; exit 1; }
expected='pysyncobj 0.3.17: seeds 1 and 1: node 1 pops d; the replicas have abc and abc; node 2 pops abc
pysyncobj 0.3.17: seeds 1 and 2: node 1 pops d; the replicas have abc and abd; node 2 pops abd'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
