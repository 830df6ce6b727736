#!/usr/bin/env bash
# persist-queue 1.1.0 (PyPI): in a `PriorityQueue` with `auto_commit=False`, completing an urgent job deletes all older
# jobs, although no consumer has received them. `qsize` still counts the deleted jobs. The README recommends this option
# for batches, and says that `task_done` then persists the changes.
#
# In this mode, `get` stores the row ID of the job as a cursor, and `task_done` deletes every row up to the cursor. That
# is only correct if jobs are read in insertion order. The script adds three jobs, then an urgent one, and calls `get`
# and `task_done` until `get` raises Empty. The control case uses `auto_commit=True`. Observed on 2027-01-04:
#
#     auto_commit=True: received: urgent a b c; qsize: 0; jobs on disk: 0
#     auto_commit=False: received: urgent; qsize: 3; jobs on disk: 0
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    persist-queue==1.1.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib
from persistqueue import Empty, PriorityQueue

for auto_commit in True, False:
    path = f"queue-{auto_commit}"
    queue = PriorityQueue(path, auto_commit=auto_commit)
    for job in "a", "b", "c":
        queue.put(job, priority=10)
    queue.put("urgent", priority=1)
    received = []
    with contextlib.suppress(Empty):
        while True:
            received.append(queue.get(block=False))
            queue.task_done()
    print(f"auto_commit={auto_commit}: received: {' '.join(received)}; qsize: {queue.qsize()};",
          f"jobs on disk: {PriorityQueue(path).qsize()}")
PYTHON
) || { cat log; exit 1; }
expected='auto_commit=True: received: urgent a b c; qsize: 0; jobs on disk: 0
auto_commit=False: received: urgent; qsize: 3; jobs on disk: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
