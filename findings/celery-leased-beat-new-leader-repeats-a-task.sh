#!/usr/bin/env bash
# celery-leased-beat 0.1.0a1 (PyPI) on Celery 5.7.0 and Redis 8.8.0: after a clean handover at noon, the new leader at
# once sends a daily 03:00 task that the previous leader has already sent that day. The script uses the scheduler class
# from the README's example command. The README does not mention repeated tasks.
#
# Only the lease is in Redis. Each instance keeps its own time of the last run, and a standby never advances it, so a
# task that was due during its wait counts as missed. The script sets the time through Celery's `now` method, and gives
# each instance its own schedule file, as on separate hosts. The control case has no handover. Observed on 2026-12-31:
#
#     handover: False; messages: a at 03:00
#     handover: True; messages: a at 03:00, b at 12:00
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    celery-leased-beat==0.1.0a1 celery==5.7.0 kombu==5.7.0 redis==8.2.1 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from datetime import datetime, timezone
from celery import Celery
from celery.schedules import crontab
from celery_leased_beat.scheduler import LeasedPersistentScheduler
from redis import Redis

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = str(probe.getsockname()[1])
atexit.register(subprocess.Popen(["env/bin/redis-server", "--bind", "127.0.0.1", "--port", port], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-p", port, "ping"], stdout=2).returncode:
    time.sleep(0.2)

url = f"redis://127.0.0.1:{port}"
broker = Redis.from_url(url)
Celery.now = lambda _: datetime(2026, 6, 1, hour, tzinfo=timezone.utc)

def start(file):
    app = Celery(broker=url)
    app.conf.update(result_expires=None, beat_schedule={"daily": {"task": "bill", "schedule": crontab(0, 3)}})
    app.conf.update(CELERY_LEASE_URL=url, CELERY_LEASE_LOCK_TTL=3600)
    return LeasedPersistentScheduler(app, schedule_filename=file)

for handover in False, True:
    broker.flushall()
    hour, messages = 0, []
    schedulers = {name: start(f"{name}-{handover}") for name in "ab"}
    for hour in range(24):
        if handover and hour == 12:
            schedulers.pop("a").close()
        for name, scheduler in schedulers.items():
            scheduler.tick()
            while broker.rpop("celery"):
                messages.append(f"{name} at {hour:02}:00")
    print(f"handover: {handover}; messages:", ", ".join(messages))
PYTHON
) || { cat log; exit 1; }
expected='handover: False; messages: a at 03:00
handover: True; messages: a at 03:00, b at 12:00'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
