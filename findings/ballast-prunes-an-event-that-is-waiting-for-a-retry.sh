#!/usr/bin/env bash
# ballast.py 0.1.1 (PyPI): `prune_events` deletes an event whose delivery has failed and is waiting for a retry. The
# retry then marks the job as done and clears its error, without calling the subscriber. The docstring limits pruning
# to events that all subscribers have consumed, and the README says that jobs run exactly once and no work is lost.
#
# Pruning only checks the subscribers' cursors. A cursor advances when the delivery job is enqueued, not when it
# succeeds, and a job whose event is missing counts as a success. The event must also be older than `floor_days` (30 by
# default), as in an old backlog. Here `floor_days` is 0, and the subscriber fails once. Observed on 2027-01-04:
#
#     events pruned: 0; the job is done with the error None; invoices written: 1
#     events pruned: 1; the job is done with the error None; invoices written: 0
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    ballast.py==0.1.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import time
from ballast import Database, EventBus, JobWorker, install, prune_events

def bill(connection, event):
    if not available:
        raise ConnectionError("billing is unavailable")
    connection.execute("INSERT INTO invoices VALUES (?)", (event.payload["order"],))

def query(sql):
    with database.connection() as connection:
        return tuple(connection.execute(sql).fetchone())

for prune in False, True:
    database, bus = Database(f"{prune}.db"), EventBus()
    install(database)
    bus.declare("orders")
    bus.subscribe("billing", "orders", bill)
    with database.transaction() as connection:
        connection.execute("CREATE TABLE invoices (order_id)")
        bus.publish(connection, "orders", {"order": 1})
    # Timestamps have a resolution of one second, and the event must be older than the floor.
    time.sleep(1.1)
    worker, available = JobWorker(database, bus=bus), False
    worker.drain()
    assert query("SELECT status, last_error FROM ballast_jobs") == ("queued", "ConnectionError: billing is unavailable")
    pruned = prune_events(database, floor_days=0) if prune else 0
    available = True
    while not worker.drain():
        time.sleep(0.2)
    status, error, invoices = query("SELECT status, last_error, (SELECT count(*) FROM invoices) FROM ballast_jobs")
    print(f"events pruned: {pruned}; the job is {status} with the error {error}; invoices written: {invoices}")
PYTHON
) || { cat log; exit 1; }
expected='events pruned: 0; the job is done with the error None; invoices written: 1
events pruned: 1; the job is done with the error None; invoices written: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
