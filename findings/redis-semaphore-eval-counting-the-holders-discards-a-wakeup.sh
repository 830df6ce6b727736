#!/usr/bin/env bash
# redis-semaphore-eval 0.3.0 (PyPI) on Redis 8.8.0 (conda-forge): a monitor that calls `consumed_locks` to count the
# holders can make a waiter fail with FailedToAcquireLock, although the permit is free for the whole of its timeout.
#
# A release pushes a notification to a list, so that a waiter between its failed attempt and its BLPOP still receives
# it. `consumed_locks` deletes that list, and the waiter does not retry after its timeout. The script wraps `blpop` only
# to schedule the other clients. In the control case the count comes before the release. Observed on 2027-01-01:
#
#     count, then release: acquired; permits in use: 1
#     release, then count: FailedToAcquireLock; permits in use: 0
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-semaphore-eval==0.3.0 redis==3.5.3 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from redis import Redis
from redis_semaphore_eval import FailedToAcquireLock, acquire_lock, clear_lock, consumed_locks, semaphore

server = subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2)
atexit.register(server.kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

def run(*order):
    key = ", then ".join(order)
    holder, monitor, waiter = (Redis(unix_socket_path="socket") for _ in range(3))
    permit = acquire_lock(holder, key, limit=1, expire_in=600)
    steps = {"count": lambda: consumed_locks(monitor, key), "release": lambda: clear_lock(holder, key, permit)}

    def scheduled_blpop(*args):
        for step in order:
            steps[step]()
        return Redis.blpop(waiter, *args)

    waiter.blpop = scheduled_blpop
    try:
        with semaphore(waiter, key, limit=1, timeout=3):
            print(f"{key}: acquired; permits in use: {consumed_locks(monitor, key)}")
    except FailedToAcquireLock:
        print(f"{key}: FailedToAcquireLock; permits in use: {consumed_locks(monitor, key)}")

run("count", "release")
run("release", "count")
PYTHON
) || { cat log; exit 1; }
expected='count, then release: acquired; permits in use: 1
release, then count: FailedToAcquireLock; permits in use: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
