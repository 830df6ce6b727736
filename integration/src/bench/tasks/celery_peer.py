"""The Celery side of `harness task-rate`: `python celery_peer.py worker|client REDIS_URL`.

The client speaks the line protocol described in `system.rs`. Where Celery offers a choice, the faster one is taken.
"""

import os
import sys
import time
from unittest import mock

from celery import Celery
from celery.signals import worker_ready

ROLE, URL = sys.argv[1:]
# Number of results read per request.
BATCH_SIZE = 500
POLL_SECONDS = 0.02

app = Celery(broker=URL, backend=URL)
app.conf.update(task_acks_late=True, result_expires=None)
app.conf.update(worker_prefetch_multiplier=64, worker_disable_rate_limits=True)


@app.task(name="empty")
def empty():
    pass


@worker_ready.connect
def announce(**_):
    print("ready", file=sys.__stdout__, flush=True)


def submit(count):
    """Submits tasks on one connection, without Celery's subscription to each result. Returns the results' keys."""
    with mock.patch.object(app.backend, "on_task_call", lambda *_: None), app.producer_or_acquire() as producer:
        return [app.backend.get_key_for_task(empty.apply_async(producer=producer).id) for _ in range(count)]


def collect(keys):
    """Waits for all results. Reading them in batches leaves more CPU time to the workers than `ResultSet.join`."""
    for start in range(0, len(keys), BATCH_SIZE):
        batch = keys[start : start + BATCH_SIZE]
        while app.backend.client.exists(batch[-1]) == 0 or None in (results := app.backend.client.mget(batch)):
            time.sleep(POLL_SECONDS)
        if not all(b'"SUCCESS"' in result for result in results):
            sys.exit("a task failed")


def latency(pause_ms):
    time.sleep(pause_ms / 1000)
    start = time.perf_counter_ns()
    empty.delay().get(interval=0.001)
    return time.perf_counter_ns() - start


def client():
    print("ready", flush=True)
    keys = []
    for line in sys.stdin:
        times = []
        match line.split():
            case ["submit", count]:
                keys = submit(int(count))
            case ["collect"]:
                collect(keys)
            case ["latency", count, pause_ms]:
                times = [latency(int(pause_ms)) for _ in range(int(count))]
            case _:
                sys.exit(f"unknown command: {line}")
        print("took", " ".join(map(str, times)), flush=True)


if ROLE == "worker":
    # The solo pool runs tasks in the worker's own process, which saves the default pool's pipe to a child process.
    options = ["--pool=solo", "--concurrency=1", "--without-gossip", "--without-mingle", "--without-heartbeat"]
    app.worker_main(["--quiet", "worker", f"--hostname=worker-{os.getpid()}", *options])
else:
    client()
