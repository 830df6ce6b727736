#!/usr/bin/env bash
# redis-fifo-lock 0.3.2 (PyPI) on Redis 8.8.0 (conda-forge): a holder with a lease of 20 s loses the lock if its first
# action is 17 s of synchronous work. A second client acquires the lock before the holder's `lost` event is set. The
# README guarantees mutual exclusion as long as the event loop is never blocked for a whole lease.
#
# The renewal task sleeps for a quarter of the lease, counted from the holder's first yield and not from the grant, so
# the first renewal is due at 22 s. In the control case the holder yields before the same work. Observed on 2027-01-01:
#
#     yield, then work: second client acquires: False; holder is notified: False
#     work at once: second client acquires: True; holder is notified: False
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-fifo-lock==0.3.2 redis==8.0.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, subprocess, time
from redis.asyncio import Redis
from redis_fifo_lock import FifoLock

server = subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2)
atexit.register(server.kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def run(case):
    holder, second = (FifoLock(Redis(unix_socket_path="socket"), case, lease_ms=20_000) for _ in range(2))
    lease = await holder.acquire()
    start = time.monotonic()
    if case == "yield, then work":
        await asyncio.sleep(0)
    time.sleep(17)
    assert (await second.stats())["owner"] == lease.owner
    await asyncio.sleep(start + 20.3 - time.monotonic())
    try:
        acquired = bool(await second.acquire(timeout=0.5))
    except asyncio.TimeoutError:
        acquired = False
    print(f"{case}: second client acquires: {acquired}; holder is notified: {lease.lost.is_set()}")

for case in ("yield, then work", "work at once"):
    asyncio.run(run(case))
PYTHON
) || { cat log; exit 1; }
expected='yield, then work: second client acquires: False; holder is notified: False
work at once: second client acquires: True; holder is notified: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
