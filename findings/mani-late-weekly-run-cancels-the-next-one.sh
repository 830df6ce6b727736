#!/usr/bin/env bash
# mani 0.3.2 (PyPI) on Redis 8.8.0: if an outage delays a weekly job from Monday evening until after midnight, the job
# does not run on the following Monday, although the scheduler is up for that whole week. The README presents
# `every(weeks=1, at=...)` as a run in every week.
#
# The next run is computed by adding a week to the time of the actual run, and then moving forward to the requested
# weekday. The script replaces the scheduler's clock with one that advances by an hour in each iteration. In the control
# case the outage ends before midnight. Observed on 2026-12-31:
#
#     down for 3 hours from Mon 08 18:00; runs in June: Mon 01 19:00, Mon 08 21:00, Mon 15 19:00, Mon 22 19:00
#     down for 7 hours from Mon 08 18:00; runs in June: Mon 01 19:00, Tue 09 01:00, Mon 22 19:00
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    mani==0.3.2 python-redis-lock==4.0.1 redis==8.2.1 pytz==2026.6 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from datetime import datetime, timedelta, timezone
from mani import Mani

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = str(probe.getsockname()[1])
atexit.register(subprocess.Popen(["env/bin/redis-server", "--bind", "127.0.0.1", "--port", port], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-p", port, "ping"], stdout=2).returncode:
    time.sleep(0.2)

outage = datetime(2026, 6, 8, 18, tzinfo=timezone.utc)
for hours in 3, 7:
    cron, runs = Mani(f"redis://127.0.0.1:{port}"), []
    cron.redis.flushall()
    now = datetime(2026, 6, 1, 18, tzinfo=timezone.utc)

    @cron.every(weeks=1, at="mon 19:00:00")
    def report():
        runs.append(f"{now:%a %d %H:%M}")

    def advance():
        global now
        now += timedelta(hours=1)
        if now == outage:
            now += timedelta(hours=hours)
        if now.day == 24:
            cron.stop()

    cron.scheduler.now, cron.scheduler.sleep_until_next_second = lambda: now, advance
    cron.start()
    print(f"down for {hours} hours from {outage:%a %d %H:%M}; runs in June:", ", ".join(runs))
PYTHON
) || { cat log; exit 1; }
expected='down for 3 hours from Mon 08 18:00; runs in June: Mon 01 19:00, Mon 08 21:00, Mon 15 19:00, Mon 22 19:00
down for 7 hours from Mon 08 18:00; runs in June: Mon 01 19:00, Tue 09 01:00, Mon 22 19:00'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
