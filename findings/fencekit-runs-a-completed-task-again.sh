#!/usr/bin/env bash
# fencekit 0.6.1 (PyPI) on Redis 8.8.0 (conda-forge): if two workers receive the same `idempotent_task` at nearly the
# same time, one can run it after the other has completed it. No worker crashes and no key expires. The README
# guarantees that a task starts at most once within the TTL of its idempotency key.
#
# A worker first marks the key as pending and then acquires the lock. In between, the second worker interprets the
# missing lock as a crash and reclaims the key. The first worker does not check the key again until the task has run.
# The script calls the decorated function without a broker, and uses the observability hooks to run worker b at a fixed
# point in worker a. In the control case, that point is just after the lock is acquired. Observed on 2027-01-03:
#
#     b arrives after a has the lock: run by a; b returns None; a returns report of a
#     b arrives before a has the lock: run by b, a; b returns report of b; a raises IdempotencyNotOwned
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    fencekit==0.6.1 celery==5.7.0 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from datetime import timedelta
from fencekit import DistributedLock, FenceKitHooks, IdempotencyGuard, idempotency_key
from fencekit.celery import idempotent_task
from fencekit.errors import IdempotencyNotOwned
from redis import Redis

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)
redis = Redis(unix_socket_path="socket")

def work(name, hooks=None):
    @idempotent_task(
        IdempotencyGuard(redis, hooks=hooks), DistributedLock(redis, hooks=hooks),
        key=lambda job: idempotency_key({"job": job}, namespace="reports"), lock_resource=lambda job: job,
        idempotency_ttl=timedelta(hours=24), lock_ttl=timedelta(hours=1))
    def report(job):
        runs.append(name)
        return f"report of {name}"

    try:
        outcomes.append(f"{name} returns {report(order)}")
    except IdempotencyNotOwned:
        outcomes.append(f"{name} raises IdempotencyNotOwned")

for order, hook in ("after", "on_lock_acquired"), ("before", "on_idempotency_outcome"):
    runs, outcomes = [], []
    work("a", FenceKitHooks(**{hook: lambda *_: work("b")}))
    print(f"b arrives {order} a has the lock: run by " + ", ".join(runs), *outcomes, sep="; ")
PYTHON
) || { cat log; exit 1; }
expected='b arrives after a has the lock: run by a; b returns None; a returns report of a
b arrives before a has the lock: run by b, a; b returns report of b; a raises IdempotencyNotOwned'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
