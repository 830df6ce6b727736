#!/usr/bin/env bash
# tinyjobs 0.7.1 (PyPI): when daylight saving time begins, an hourly schedule runs one extra time, at a minute that its
# cron expression does not include. The README says that a frequency follows the real clock, and does not run for the
# skipped hour.
#
# The search for the next run moves the nonexistent 02:30 to 03:00, which is the rule for a fixed time of day. For a
# frequency, a second search can only replace that result with an earlier one. An expression that includes minute 0
# hides the error, because it is due at 03:00 anyway. Here the scheduler ticks once a minute on the library's simulated
# clock, for three hours from 00:59 in Berlin on 2027-03-28. Observed on 2027-01-04:
#
#     0 * * * * runs at 01:00 CET, 03:00 CEST, 04:00 CEST
#     30 * * * * runs at 01:30 CET, 03:00 CEST, 03:30 CEST, 04:30 CEST
#
# Needs micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --override-channels --channel conda-forge \
    python=3.13.16 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    tinyjobs==0.7.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import asyncio
from datetime import datetime
from zoneinfo import ZoneInfo
from tinyjobs import FrozenClock, TinyJobs

ZONE = ZoneInfo("Europe/Berlin")

async def run(cron):
    clock, runs = FrozenClock(datetime(2027, 3, 28, 0, 59, tzinfo=ZONE).timestamp()), []
    app = TinyJobs("memory://", clock=clock)

    @app.task(cron=cron, timezone=ZONE.key)
    async def report():
        runs.append(f"{datetime.fromtimestamp(clock.now(), ZONE):%H:%M %Z}")

    async with app:
        scheduler = app.scheduler()
        for _ in range(180):
            await scheduler.tick()
            await app.adrain()
            clock.advance(60)
    print(cron, "runs at", ", ".join(runs))

asyncio.run(run("0 * * * *"))
asyncio.run(run("30 * * * *"))
PYTHON
) || { cat log; exit 1; }
expected='0 * * * * runs at 01:00 CET, 03:00 CEST, 04:00 CEST
30 * * * * runs at 01:30 CET, 03:00 CEST, 03:30 CEST, 04:30 CEST'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
