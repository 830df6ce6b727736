#!/usr/bin/env bash
# nobroker 0.1.2 (PyPI): after SIGTERM, a `Worker` lets its current job finish but stops renewing the lease. A second
# consumer receives the job while it is still running, and the acknowledgement of the first worker is rejected. The
# docstring of `nobroker.worker` says that running handlers complete and are acknowledged normally during a shutdown.
# The README says that heartbeats limit redelivery to real failures.
#
# The heartbeat thread exits on the same event that tells the handler threads to take no more jobs. Here the visibility
# timeout is 6 s, the job takes 20 s, and the signal is sent as soon as the job has started.
# Observed on 2027-01-04:
#
#     no signal: redelivered while running: False; acknowledged: 1; lost leases: 0
#     SIGTERM: redelivered while running: True; acknowledged: 0; lost leases: 1
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    nobroker==0.1.2 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import subprocess, sys, time
from nobroker import Queue

WORKER = """
import sys, time
from nobroker import Queue, Worker

def handler(job):
    print("started", flush=True)
    time.sleep(20)

stats = Worker(Queue(sys.argv[1], visibility_timeout=6), handler, max_jobs=1).run()
print(f"acknowledged: {stats.succeeded}; lost leases: {stats.lost_leases}")
"""

for case in "no signal", "SIGTERM":
    queue = Queue(case, visibility_timeout=6)
    queue.enqueue("job")
    with subprocess.Popen([sys.executable, "-c", WORKER, case], stdout=subprocess.PIPE, text=True) as worker:
        assert worker.stdout.readline() == "started\n"
        if case == "SIGTERM":
            worker.terminate()
        duplicate, deadline = None, time.monotonic() + 15
        while duplicate is None and time.monotonic() < deadline:
            time.sleep(0.2)
            duplicate = queue.lease_one(visibility_timeout=60)
        assert worker.poll() is None
        print(f"{case}: redelivered while running: {duplicate is not None}; {worker.stdout.read().strip()}")
    assert worker.returncode == 0
PYTHON
) || { cat log; exit 1; }
expected='no signal: redelivered while running: False; acknowledged: 1; lost leases: 0
SIGTERM: redelivered while running: True; acknowledged: 0; lost leases: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
