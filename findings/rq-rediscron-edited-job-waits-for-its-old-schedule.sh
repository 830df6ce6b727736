#!/usr/bin/env bash
# rq-rediscron 0.1.10 (PyPI) on RQ 3.1.0 and Redis 8.8.0 (conda-forge): a yearly job that is changed to run every
# second does not run until its next yearly date. The documentation presents a second `register` call with the same ID
# as the way to edit a schedule at runtime.
#
# `register` stores the new schedule, but copies the next enqueue time from the old one. The control case deletes the
# job before it registers the new schedule. Observed on 2026-12-31:
#
#     recreated: interval 1, cron None; enqueued 3 times; next run is on the yearly date: False
#     edited: interval 1, cron None; enqueued 0 times; next run is on the yearly date: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    rq-rediscron==0.1.10 rq==3.1.0 redis==8.2.1 click==8.5.1 croniter==8.0.1 python-dateutil==4.0.0 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, datetime, subprocess, time
from redis import Redis
from rediscron import RedisCronJob, RedisCronScheduler
from rq import Queue

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

redis = Redis(unix_socket_path="socket")
scheduler = RedisCronScheduler(redis, logging_level="ERROR")
scheduler.register_birth()
month = (datetime.date.today() + datetime.timedelta(days=180)).month
for case in ("recreated", "edited"):
    yearly = scheduler.register(time.time, case, id=case, cron=f"0 0 1 {month} *")
    if case == "recreated":
        yearly.delete()
    scheduler.register(time.time, case, id=case, interval=1)
    for _ in range(3):
        time.sleep(1.2)
        scheduler.enqueue_jobs()
    job = RedisCronJob.fetch(case, redis)
    print(f"{case}: interval {job.interval}, cron {job.cron}; enqueued {len(Queue(case, connection=redis))} times; "
          f"next run is on the yearly date: {job.next_enqueue_time == yearly.next_enqueue_time}")
PYTHON
) || { cat log; exit 1; }
expected='recreated: interval 1, cron None; enqueued 3 times; next run is on the yearly date: False
edited: interval 1, cron None; enqueued 0 times; next run is on the yearly date: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
