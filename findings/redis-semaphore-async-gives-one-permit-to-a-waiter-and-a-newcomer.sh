#!/usr/bin/env bash
# redis-semaphore-async 0.0.4 (PyPI) on Redis 8.8.0 (conda-forge): a semaphore with one permit has two holders if a new
# client arrives between a release and the wakeup of a waiter.
#
# The new client ignores the wait queue, and the notified waiter decrements the counter without checking it again. To
# force this order, the script delays the LINDEX with which the waiter reads the head of the queue. In the control case
# the new client arrives after the waiter has acquired the permit. Observed on 2026-12-31:
#
#     arrival after the wakeup: held by waiter; counter 0
#     arrival before the wakeup: held by waiter and newcomer; counter -1
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-semaphore-async==0.0.4 redis==5.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, subprocess, time
from redis.asyncio import Redis
from redis_semaphore_async import Semaphore

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def run(order):
    resume = asyncio.Event()

    class DelayedRedis(Redis):
        async def lindex(self, *args):
            await resume.wait()
            return await super().lindex(*args)

    first, waiter, newcomer = (Semaphore(client(unix_socket_path="socket", decode_responses=True), order, value=1)
                               for client in (Redis, DelayedRedis, Redis))
    await first.acquire()
    tasks = {"waiter": asyncio.create_task(waiter.acquire())}
    while not await first.redis.pubsub_channels(f"semaphore:{order}:*"):
        await asyncio.sleep(0.1)
    await first.release()
    if order == "after":
        resume.set()
        await tasks["waiter"]
    tasks["newcomer"] = asyncio.create_task(newcomer.acquire())
    await asyncio.wait([tasks["newcomer"]], timeout=3)
    resume.set()
    await tasks["waiter"]
    holders = " and ".join(name for name, task in tasks.items() if task.done() and task.result())
    print(f"arrival {order} the wakeup: held by {holders}; counter", await first.redis.get(f"semaphore:{order}"))

for order in ("after", "before"):
    asyncio.run(run(order))
PYTHON
) || { cat log; exit 1; }
expected='arrival after the wakeup: held by waiter; counter 0
arrival before the wakeup: held by waiter and newcomer; counter -1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
