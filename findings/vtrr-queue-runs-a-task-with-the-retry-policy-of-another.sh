#!/usr/bin/env bash
# vtrr-queue 0.1.0 with Celery 5.7.0 (PyPI) on Redis 8.8.0 (conda-forge): a task can run with the retry policy of
# another function, although the README gives each function its own. A task with `max_retries=0` runs three times, and a
# task with `max_retries=2` is not retried.
#
# Each function has a Celery task that carries its options, but that Celery task runs the next entry of the shared fair
# queue, whichever function the entry names. The two orders differ as soon as one partition overtakes another. In the
# control case all entries are in one partition. Observed on 2026-12-31:
#
#     one partition: runs with max_retries=2: 3; runs with max_retries=0: 1
#     two partitions: runs with max_retries=2: 1; runs with max_retries=0: 3
#
# Needs Linux on amd64 and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 python=3.12.11 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    vtrr-queue==0.1.0 celery==5.7.0 kombu==5.7.0 redis==6.4.0 amqp==5.4.2 \
    billiard==4.3.2 vine==5.1.0 click==8.5.1 python-dateutil==2.9.0.post0 \
    six==1.17.0 tzlocal==5.4.5 click-didyoumean==0.3.1 click-plugins==1.1.1.2 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, queue, socket, subprocess, time
from celery import Celery, signals
from celery.contrib.testing.worker import start_worker
from redis import Redis
from vtrr_queue import VTRRQueue

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = str(probe.getsockname()[1])
atexit.register(subprocess.Popen(["env/bin/redis-server", "--bind", "127.0.0.1", "--port", port], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-p", port, "ping"], stdout=2).returncode:
    time.sleep(0.1)

app = Celery(broker=f"redis://127.0.0.1:{port}/0")
fair = VTRRQueue(Redis("127.0.0.1", int(port), db=1), app, name="jobs", celery_queue="celery")
runs, failures = [], queue.Queue()
signals.task_failure.connect(lambda **_: failures.put(None), weak=False)

@fair.task
def prepare(self):
    pass

@fair.task(autoretry_for=(OSError,), max_retries=2, default_retry_delay=0)
def download(self):
    runs.append("download")
    raise OSError("unavailable")

@fair.task(max_retries=0)
def charge(self):
    runs.append("charge")
    raise OSError("unavailable")

for name, partition in ("one partition", "a"), ("two partitions", "b"):
    runs.clear()
    prepare.queue("a", [{"id": "1"}])
    download.queue("a", [{"id": "2"}])
    charge.queue(partition, [{"id": "3"}])
    with start_worker(app, pool="solo", perform_ping_check=False, shutdown_timeout=120):
        for _ in range(2):
            failures.get(timeout=120)
    app.control.purge()
    print(f"{name}: runs with max_retries=2: {runs.count('download')}; runs with max_retries=0: {runs.count('charge')}")
PYTHON
) || { cat log; exit 1; }
expected='one partition: runs with max_retries=2: 3; runs with max_retries=0: 1
two partitions: runs with max_retries=2: 1; runs with max_retries=0: 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
