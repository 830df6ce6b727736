#!/usr/bin/env bash
# redis-lock-py 1.3.0 (PyPI) on Redis 8.8.0 (conda-forge): if a lock is never released and expires after
# 40 s, a waiter with a timeout of 60 s fails to acquire it, although the lock is free for the last 20 s. The docstrings
# define `blocking_timeout` as the time to wait for the lock, and `expire_timeout` as its maximum lifetime. The README
# recommends `RedisLock` over `RedisSpinLock`, which does acquire the expired lock.
#
# An expiry publishes no message, so the waiter depends on its retries. Their interval grows exponentially, and the last
# retry is at 28.5 s. The next wait ends at the deadline, where `acquire` returns False without a final attempt. The
# control cases release the lock after 40 s, or use the spin lock. Observed on 2027-01-04:
#
#     RedisLock, released after 40 s: the lock is held after 50 s; acquire returns True
#     RedisSpinLock, expired after 40 s: the lock is held after 50 s; acquire returns True
#     RedisLock, expired after 40 s: the lock is free after 50 s; acquire returns False
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-lock-py==1.3.0 redis==8.2.1 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from concurrent.futures import ThreadPoolExecutor
from redis import Redis
from redis_lock import RedisLock, RedisSpinLock

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

def observe(lock_class, end):
    name = f"{lock_class.__name__}, {end} after 40 s"
    client = Redis(unix_socket_path="socket")
    holder = lock_class(client, name, expire_timeout=40 if end == "expired" else None)
    assert holder.acquire()
    waiter = pool.submit(lock_class(Redis(unix_socket_path="socket"), name, blocking_timeout=60).acquire)
    time.sleep(40)
    if end == "released":
        holder.release()
    time.sleep(10)
    state = "held" if client.exists(name) else "free"
    return f"{name}: the lock is {state} after 50 s; acquire returns {waiter.result()}"

with ThreadPoolExecutor(6) as pool:
    cases = (RedisLock, "released"), (RedisSpinLock, "expired"), (RedisLock, "expired")
    for result in [pool.submit(observe, *case) for case in cases]:
        print(result.result())
PYTHON
) || { cat log; exit 1; }
expected='RedisLock, released after 40 s: the lock is held after 50 s; acquire returns True
RedisSpinLock, expired after 40 s: the lock is held after 50 s; acquire returns True
RedisLock, expired after 40 s: the lock is free after 50 s; acquire returns False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
