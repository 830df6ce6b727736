#!/usr/bin/env bash
# pychronotab 1.0.7 (PyPI): during the hour that is repeated when daylight saving time ends, `CronExpression.next`
# returns a time in the past. A scheduler that sleeps until that time runs the job at once, and gets the same time again
# afterwards. The docstring says that the result is after the base time, and the README says that daylight saving
# transitions are handled correctly.
#
# The search begins by adding one second to the local time. That resets `fold` to 0, which selects the first of the two
# occurrences of the hour. The schedule here is every 15 minutes in New York, on 2026-11-01. Each base time is passed in
# UTC, so it is unambiguous. The first and last lines are control cases. Observed on 2027-01-04:
#
#     at 01:05 EDT, the next run is at 01:15 EDT (+10 minutes)
#     at 01:05 EST, the next run is at 01:15 EDT (-50 minutes)
#     at 01:10 EST, the next run is at 01:15 EDT (-55 minutes)
#     at 02:05 EST, the next run is at 02:15 EST (+10 minutes)
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pychronotab==1.0.7 tzdata==2025.2 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONTZPATH='' PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
from datetime import UTC, datetime
from zoneinfo import ZoneInfo
from pychronotab import CronExpression

zone = ZoneInfo("America/New_York")
schedule = CronExpression("*/15 * * * *", tz=zone)
for hour, minute in (5, 5), (6, 5), (6, 10), (7, 5):
    base = datetime(2026, 11, 1, hour, minute, tzinfo=UTC)
    run = schedule.next(base)
    minutes = (run.timestamp() - base.timestamp()) / 60
    print(f"at {base.astimezone(zone):%H:%M %Z}, the next run is at {run:%H:%M %Z} ({minutes:+.0f} minutes)")
PYTHON
) || { cat log; exit 1; }
expected='at 01:05 EDT, the next run is at 01:15 EDT (+10 minutes)
at 01:05 EST, the next run is at 01:15 EDT (-50 minutes)
at 01:10 EST, the next run is at 01:15 EDT (-55 minutes)
at 02:05 EST, the next run is at 02:15 EST (+10 minutes)'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
