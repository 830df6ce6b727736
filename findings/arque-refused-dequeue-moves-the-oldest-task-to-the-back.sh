#!/usr/bin/env bash
# arque 1.1.0 (PyPI) on Redis 8.8.0 (conda-forge): a `dequeue` that is refused because of `working_limit` moves the
# oldest task to the back of the queue. Under backpressure, newer tasks overtake the tasks that have waited longest.
#
# `dequeue` waits for a task with a BRPOPLPUSH from the pending list to itself, which rotates the list. The limit is
# checked afterwards, and a refusal does not undo the rotation. Here the limit is 1, and a second consumer polls while
# task 1 is running. Observed on 2026-12-31:
#
#     0 refused calls: tasks run in the order [1, 2, 3, 4, 5]
#     2 refused calls: tasks run in the order [1, 4, 5, 2, 3]
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    arque==1.1.0 aioredis==1.3.1 async-timeout==5.0.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, subprocess, time
import aioredis
from arque import Arque

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def run(refusals):
    pool = await aioredis.create_redis_pool(os.path.abspath("socket"), db=refusals, encoding="utf-8")
    first, second = (Arque(pool, working_limit=1) for _ in range(2))
    for number in range(1, 6):
        await first.enqueue({"number": number})
    order = []
    for _ in range(5):
        task_id, task = await first.dequeue()
        order.append(task["number"])
        if order == [1]:
            for _ in range(refusals):
                assert await second.dequeue() == ("__overloaded__", None)
        await first.release(task_id)
    print(f"{refusals} refused calls: tasks run in the order {order}")
    pool.close()
    await pool.wait_closed()

for refusals in 0, 2:
    asyncio.run(run(refusals))
PYTHON
) || { cat log; exit 1; }
expected='0 refused calls: tasks run in the order [1, 2, 3, 4, 5]
2 refused calls: tasks run in the order [1, 4, 5, 2, 3]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
