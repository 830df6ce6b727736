#!/usr/bin/env bash
# firm-queue 1.0.0 (PyPI) on SQLite: jobs with a concurrency limit of 1 run in parallel once they have been queued for
# longer than `duration`, although no worker has crashed and every job is short. The guide (docs/queue/concurrency.md)
# says that maintenance only promotes a blocked job when a slot is free, and that `duration` should exceed the longest
# runtime of a job.
#
# Each blocked job expires `duration` after it was enqueued. Maintenance makes all expired jobs ready without acquiring
# the semaphore, even if the semaphore is held and has not expired. Here a job takes 0.5 s, `duration` is 15 s,
# maintenance runs every second, and the worker has three threads. The two cases differ only in the number of jobs.
# Observed on 2027-01-04:
#
#     6 jobs for one key: maximum running at once: 1
#     60 jobs for one key: maximum running at once: 3
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    firm-queue==1.0.0 firm-core==1.0.0 sqlalchemy==2.0.43 alembic==1.16.5 mako==1.3.10 markupsafe==3.0.2 \
    typing-extensions==4.15.0 croniter==6.2.4 python-dateutil==2.9.0.post0 six==1.17.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import threading, time
import firm.queue as firm
from firm.queue import schema
from firm.queue.supervisor import DispatcherConfig, SupervisorConfig, ThreadSupervisor, WorkerConfig

firm.configure(database_url="sqlite:///queue.db")
runtime = firm.current_runtime()
schema.create_all(runtime.engine)
running, overlaps, finished = set(), [], threading.Semaphore(0)

@firm.job(concurrency={"key": lambda account, number: account, "to": 1, "duration": 15})
def charge(account, number):
    running.add(number)
    overlaps.append(len(running))
    time.sleep(0.5)
    running.remove(number)
    finished.release()

supervisor = ThreadSupervisor(runtime, SupervisorConfig(
    workers=[WorkerConfig(threads=3)], dispatchers=[DispatcherConfig(maintenance_interval=1)]))
supervisor.start()
try:
    for count in 6, 60:
        overlaps.clear()
        for number in range(count):
            charge.enqueue(f"account-{count}", number)
        for _ in range(count):
            assert finished.acquire(timeout=10)
        print(f"{count} jobs for one key: maximum running at once: {max(overlaps)}")
finally:
    supervisor.stop()
PYTHON
) || { cat log; exit 1; }
expected='6 jobs for one key: maximum running at once: 1
60 jobs for one key: maximum running at once: 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
