#!/usr/bin/env bash
# redis-tq 0.0.11 (PyPI) on Redis 8.8.0 (conda-forge): if two workers find the same expired lease, the slower one
# requeues the task although the faster one has already leased it again. Both workers then hold the task with a lease
# that has not expired.
#
# `is_empty` requeues expired tasks in a transaction that is meant to detect this race, but it sends WATCH after it has
# read the task. The script runs worker a just before the WATCH of worker b. In the control case, a runs just after it.
# The clock is simulated, and only advances to expire the first lease. Observed on 2026-12-31:
#
#     a polls after the WATCH of b: a gets report, b gets None
#     a polls before the WATCH of b: a gets report, b gets report
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-tq==0.0.11 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from redis import Redis
from redis.client import Pipeline
from redistq import TaskQueue

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

class SocketQueue(TaskQueue):
    def connect(self):
        self.conn = Redis(unix_socket_path="socket")

def poll(worker):
    worker.is_empty()
    return worker.get()[0]

now, watch = 1000, Pipeline.watch
time.time = lambda: now
for order in ("after", "before"):
    dead, a, b = (SocketQueue("localhost", order) for _ in range(3))
    dead.add("report", lease_timeout=60)
    assert poll(dead) == "report"
    now += 61
    received = {}

    def interleave(pipeline, *keys):
        Pipeline.watch = watch
        if order == "before":
            received["a"] = poll(a)
        watch(pipeline, *keys)
        if order == "after":
            received["a"] = poll(a)

    Pipeline.watch = interleave
    received["b"] = poll(b)
    print(f"a polls {order} the WATCH of b: a gets {received['a']}, b gets {received['b']}")
PYTHON
) || { cat log; exit 1; }
expected='a polls after the WATCH of b: a gets report, b gets None
a polls before the WATCH of b: a gets report, b gets report'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
