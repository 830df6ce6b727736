#!/usr/bin/env bash
# aiodiskqueue 0.1.2 (PyPI): after a restart, `join` returns while recovered jobs are still queued, and `task_done`
# raises ValueError for a job that `get` has just returned. The documentation says that `join` blocks until all items
# in the queue have been received and processed, and that the content of the queue survives a restart.
#
# `Queue.create` loads the stored items, but starts the count of unfinished tasks at 0. Only `put` increases the count.
# The control case adds the three jobs in the process that consumes them. Observed on 2027-01-04:
#
#     same process: join returned with 0 jobs queued; task_done raised ValueError 0 times
#     after a restart: join returned with 3 jobs queued; task_done raised ValueError 3 times
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aiodiskqueue==0.1.2 aiodbm==0.4.2 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, subprocess, sys
from aiodiskqueue import Queue

PRODUCER = """
import asyncio
from aiodiskqueue import Queue

async def main():
    queue = await Queue.create("restart")
    for job in range(3):
        await queue.put(job)

asyncio.run(main())
"""

async def consume(case, queue):
    join = asyncio.create_task(queue.join())
    remaining, errors = None, 0
    while True:
        await asyncio.wait([join], timeout=1)
        if join.done() and remaining is None:
            remaining = queue.qsize()
        if queue.empty():
            break
        await queue.get()
        try:
            await queue.task_done()
        except ValueError:
            errors += 1
    print(f"{case}: join returned with {remaining} jobs queued; task_done raised ValueError {errors} times")

async def main():
    queue = await Queue.create("control")
    for job in range(3):
        await queue.put(job)
    await consume("same process", queue)
    subprocess.run([sys.executable, "-c", PRODUCER], check=True)
    await consume("after a restart", await Queue.create("restart"))

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='same process: join returned with 0 jobs queued; task_done raised ValueError 0 times
after a restart: join returned with 3 jobs queued; task_done raised ValueError 3 times'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
