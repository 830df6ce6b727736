#!/usr/bin/env bash
# Torrelque 0.9.0 (PyPI) on Redis 8.8.0 (conda-forge): if a slow worker completes a task after the sweep has requeued
# it, the task goes from the final status COMPLETED back to WORKING. The next `dequeue` raises `TypeError`, and the
# other task of its batch is marked as WORKING although no worker receives it.
#
# `release` deletes the payload and logs a warning, but leaves the ID in the pending list. `dequeue` claims the whole
# batch and then fails to deserialize the missing payload. In the control case the worker is equally late, but finishes
# before the sweep. Observed on 2026-12-31:
#
#     release, then sweep: slow is COMPLETED; dequeue: next; slow is COMPLETED, next is WORKING
#     sweep, then release: slow is COMPLETED; dequeue: TypeError; slow is WORKING, next is WORKING
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    torrelque==0.9.0 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, subprocess, time
from redis.asyncio import Redis
from torrelque import Torrelque

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def run(*steps):
    queue = Torrelque(Redis(unix_socket_path="socket"), queue=steps[0])

    async def status(task):
        return (await queue.get_task_state(task)).status.name

    slow = await queue.enqueue({"name": "slow"}, task_timeout=1)
    await queue.dequeue()
    await asyncio.sleep(1.5)
    for step in steps:
        await (queue.sweep() if step == "sweep" else queue.release(slow, result="done"))
    before = await status(slow)
    other = await queue.enqueue({"name": "next"})
    try:
        batch = ", ".join(task["name"] for _, task in await queue.dequeue(max_tasks=2))
    except TypeError:
        batch = "TypeError"
    print(f"{', then '.join(steps)}: slow is {before}; dequeue: {batch}; "
          f"slow is {await status(slow)}, next is {await status(other)}")

asyncio.run(run("release", "sweep"))
asyncio.run(run("sweep", "release"))
PYTHON
) || { cat log; exit 1; }
expected='release, then sweep: slow is COMPLETED; dequeue: next; slow is COMPLETED, next is WORKING
sweep, then release: slow is COMPLETED; dequeue: TypeError; slow is WORKING, next is WORKING'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
