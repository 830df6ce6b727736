#!/usr/bin/env bash
# nobroker 0.1.2 (PyPI): if a worker crashes, its job stays invisible for about twice the time that it had been
# running. The docstring of `nobroker.worker` says that heartbeats allow a short visibility timeout, and so a
# fast recovery from crashes, even for slow jobs.
#
# The worker sends three heartbeats per timeout, and each one adds a full timeout to the previous deadline instead of to
# the current time. The lease therefore grows by 3 s for each second of work. Here the visibility timeout is 3 s and the
# retry backoff is 0. A job that has run for 20 s is redelivered about 40 s after the crash.
# Observed on 2027-01-04:
#
#     crash after 0 s of work: redelivered less than 10 s later
#     crash after 20 s of work: redelivered more than 30 s later
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    nobroker==0.1.2 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import signal, subprocess, sys, time
from nobroker import BackoffPolicy, Queue

WORKER = """
import os, signal, sys, time
from nobroker import Queue, Worker

def handler(job):
    time.sleep(job.payload)
    os.kill(os.getpid(), signal.SIGKILL)

Worker(Queue(sys.argv[1], visibility_timeout=3), handler).run()
"""

for runtime in 0, 20:
    path = f"queue-{runtime}"
    queue = Queue(path, visibility_timeout=3, backoff=BackoffPolicy(base=0))
    queue.enqueue(runtime)
    assert subprocess.run([sys.executable, "-c", WORKER, path]).returncode == -signal.SIGKILL
    crashed = time.monotonic()
    while queue.lease_one() is None:
        time.sleep(0.2)
    delay = time.monotonic() - crashed
    bound = "less than 10" if delay < 10 else "more than 30" if delay > 30 else f"{delay:.0f}"
    print(f"crash after {runtime} s of work: redelivered {bound} s later")
PYTHON
) || { cat log; exit 1; }
expected='crash after 0 s of work: redelivered less than 10 s later
crash after 20 s of work: redelivered more than 30 s later'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
