#!/usr/bin/env bash
# persist-queue 1.1.0 (PyPI): in the file-based `Queue`, `put` permanently removes a job that a consumer has received
# but not completed. If the process then crashes, that job is not delivered again. The docstring says that without
# `autosave`, which is off by default, a removal is only persisted by `task_done`.
#
# The read position and the write position are stored in one record. `get` advances the read position in memory, and
# `put` saves the whole record. Both cases add the jobs a and b, receive a, and are killed without calling `task_done`.
# They differ only in whether b is added before or after the `get`. Observed on 2027-01-04:
#
#     b is added before a is received: recovered: a b
#     b is added after a is received: recovered: b
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    persist-queue==1.1.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import signal, subprocess, sys
from persistqueue import Queue

WORKER = """
import os, signal, sys
from persistqueue import Queue

order = sys.argv[1]
queue = Queue(order, autosave=False)
queue.put("a")
if order == "before":
    queue.put("b")
assert queue.get() == "a"
if order == "after":
    queue.put("b")
os.kill(os.getpid(), signal.SIGKILL)
"""

for order in "before", "after":
    assert subprocess.run([sys.executable, "-c", WORKER, order]).returncode == -signal.SIGKILL
    queue = Queue(order)
    print(f"b is added {order} a is received: recovered:", *(queue.get_nowait() for _ in range(queue.qsize())))
PYTHON
) || { cat log; exit 1; }
expected='b is added before a is received: recovered: a b
b is added after a is received: recovered: b'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
