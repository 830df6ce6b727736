#!/usr/bin/env bash
# redis-heartbeat-lock 0.1.16 (PyPI) on Redis 8.8.0 (conda-forge): if four tasks in the holder's process wait for the
# lock, it expires and a waiter enters the critical section beside the holder. The holder gets no error, even on exit.
# All timeouts have their default values, and the event loop is never blocked.
#
# Acquisition and renewal share a pool of four threads, and each waiter occupies a thread while it polls. The renewal is
# queued until a waiter has acquired the expired lock. The control case has three waiters. Observed on 2027-01-01:
#
#     3 waiters: a waiter enters before the holder exits: False
#     4 waiters: a waiter enters before the holder exits: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-heartbeat-lock==0.1.16 redis==7.4.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, subprocess, time
from redis_heartbeat_lock.async_lock import AsyncLock
from redis_heartbeat_lock.context_manager import ContextManager

server = subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2)
atexit.register(server.kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def lock(name):
    return ContextManager(await AsyncLock.create(name, f"unix://{os.getcwd()}/socket"))

async def enters(waiter):
    try:
        async with waiter:
            return True
    except Exception as error:
        assert "Failed to get lock" in str(error), error
        return False

async def run(count):
    holder, *waiters = [await lock(f"lock-{count}") for _ in range(count + 1)]
    async with holder:
        await asyncio.sleep(2)
        entered = any(await asyncio.gather(*map(enters, waiters)))
    print(f"{count} waiters: a waiter enters before the holder exits: {entered}")

for count in (3, 4):
    asyncio.run(run(count))
PYTHON
) || { cat log; exit 1; }
expected='3 waiters: a waiter enters before the holder exits: False
4 waiters: a waiter enters before the holder exits: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
