#!/usr/bin/env bash
# Redis-Semaphore 0.2.2 (PyPI) on Redis 8.8.0 (conda-forge): a semaphore with two permits and `stale_client_timeout`
# admits three threads, although none of them has held a permit for as long as the timeout. The threads share one
# `Semaphore` object, as in the example of the README.
#
# `release` returns the permit that the object acquired last, whichever thread calls it. When a leaves before b, b is
# left with the permit and the timestamp of a, and that permit is reclaimed as stale too early. The timeout is 60 s and
# the clock is simulated: a holds from 0 s to 50 s, b enters at 40 s, and c and d try at 70 s. In the control case, each
# thread has its own object. Observed on 2027-01-03:
#
#     one object per thread: holders at 70 s: b for 30 s, c for 0 s
#     one shared object: holders at 70 s: b for 30 s, c for 0 s, d for 0 s
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-semaphore==0.2.2 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from concurrent.futures import ThreadPoolExecutor
from redis import Redis
from redis_semaphore import NotAvailable, Semaphore

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)
redis = Redis(unix_socket_path="socket")
threads = {name: ThreadPoolExecutor(1) for name in "abcd"}

def create(namespace):
    semaphore = Semaphore(redis, count=2, namespace=namespace, stale_client_timeout=60, blocking=False)
    semaphore.is_use_local_time = True
    return semaphore

def acquire(name):
    try:
        semaphores[name].acquire()
        holders[name] = now
    except NotAvailable:
        pass

def release(name):
    semaphores[name].release()
    del holders[name]

now = 0
time.time = lambda: now
steps = (0, "a", acquire), (40, "b", acquire), (50, "a", release), (70, "c", acquire), (70, "d", acquire)
for case, shared in ("one object per thread", None), ("one shared object", create("shared")):
    semaphores, holders = {name: shared or create("separate") for name in threads}, {}
    for now, name, action in steps:
        threads[name].submit(action, name).result()
    print(f"{case}: holders at {now} s:", ", ".join(f"{name} for {now - since} s" for name, since in holders.items()))
PYTHON
) || { cat log; exit 1; }
expected='one object per thread: holders at 70 s: b for 30 s, c for 0 s
one shared object: holders at 70 s: b for 30 s, c for 0 s, d for 0 s'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
