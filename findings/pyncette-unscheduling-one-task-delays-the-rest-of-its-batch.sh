#!/usr/bin/env bash
# pyncette 1.1.0 (PyPI) with its SQLite backend: if a due task is unscheduled while the scheduler is working through its
# batch, the unrelated tasks after it do not run. They stay leased, so no instance can run them until `lease_duration`
# has passed: an hour here, and a minute by default.
#
# The scheduler leases a batch and then reads each task again. A missing task raises an exception that ends the whole
# iteration without releasing the other leases. Here task 0 unschedules task 3, and a concurrency limit of one fixes the
# order. The control case unschedules task 3 before the scheduler starts. Observed on 2026-12-31:
#
#     unscheduled before the batch: executed [0, 1, 2, 4, 5]; due but still leased: []
#     unscheduled during the batch: executed [0, 1, 2]; due but still leased: [4, 5]
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    pyncette==1.1.0 aiosqlite==0.22.1 croniter==8.0.1 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio
from datetime import datetime, timedelta, timezone
from pyncette import Pyncette

async def run(when):
    app, executed = Pyncette(concurrency_limit=1), []

    @app.dynamic_task(lease_duration=timedelta(hours=1))
    async def reminder(context):
        executed.append(int(context.task.name))
        if when == "during" and context.task.name == "0":
            await context.app_context.unschedule_task(reminder, "3")

    async with app.create() as scheduler:
        now = datetime.now(timezone.utc)
        for index in range(6):
            await scheduler.schedule_task(reminder, str(index), execute_at=now - timedelta(seconds=10 - index))
        if when == "before":
            await scheduler.unschedule_task(reminder, "3")
        running, iterations = asyncio.create_task(scheduler.run()), set()
        while len(iterations) < 5:
            iterations.add(scheduler.last_tick)
            await asyncio.sleep(0.1)
        states = (await scheduler.list_tasks(reminder)).tasks
        leased = [int(state.task.name) for state in states if state.locked_until > now + timedelta(minutes=59)]
        print(f"unscheduled {when} the batch: executed {executed}; due but still leased: {leased}")
        scheduler.shutdown()
        await running

for when in "before", "during":
    asyncio.run(run(when))
PYTHON
) || { cat log; exit 1; }
expected='unscheduled before the batch: executed [0, 1, 2, 4, 5]; due but still leased: []
unscheduled during the batch: executed [0, 1, 2]; due but still leased: [4, 5]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
