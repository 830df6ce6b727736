#!/usr/bin/env bash
# postgres-mutex 0.1.0 (PyPI) on PostgreSQL 18.6 (conda-forge): a contender that pauses during `acquire` for longer than
# `stale_threshold` takes the lock on its next attempt, although the holder is running and connected throughout. Both
# are then inside their `with` blocks. The README says that the mutex does not block other queries, and its failure
# modes only describe a loss of the lock if the holder crashes, is slow or cannot reach the database.
#
# Each attempt reads the holder's row with SELECT FOR UPDATE, so the holder's heartbeat waits until the contender
# commits. The heartbeat then succeeds, but stores `now()`, which is the time at which it began to wait. Here the
# heartbeat interval is 3 s, the threshold is 9 s, and the contender pauses for 16 s before its commit. In the control
# case, it pauses after the commit. Observed on 2027-01-04:
#
#     pause after the commit: holder.held: True; contender.held: False
#     pause before the commit: holder.held: True; contender.held: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge postgresql=18.6 >log 2>&1 ||
    { cat log; exit 1; }
chmod 755 .
mkdir -m 777 run
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    postgres-mutex==0.1.0 psycopg==3.2.10 psycopg-binary==3.2.10 typing-extensions==4.15.0 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, os, signal, subprocess, threading, time
import psycopg
from postgres_mutex import LockNotHeldError, Mutex

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

class Heartbeats(threading.Event):
    def heartbeat_latency(self, lock_name, **_):
        self.set()

transaction = psycopg.Connection.transaction
for order in "after", "before":
    @contextlib.contextmanager
    def paused_transaction(connection):
        psycopg.Connection.transaction = transaction
        with transaction(connection):
            yield
            if order == "before":
                time.sleep(16)
                heartbeat.clear()
        if order == "after":
            time.sleep(16)
            heartbeat.clear()

    heartbeat = Heartbeats()
    options = dict(dsn=f"host={run} user=postgres", lock_name=order,
                   heartbeat_interval=3, alert_threshold=6, stale_threshold=9)
    holder, contender = Mutex(metrics=heartbeat, **options), Mutex(**options)
    holder.create_schema()
    with contextlib.suppress(LockNotHeldError), holder.acquire() as acquired:
        assert acquired
        psycopg.Connection.transaction = paused_transaction
        with contender.acquire() as acquired:
            assert not acquired
        # The second attempt follows a successful heartbeat of the holder.
        assert heartbeat.wait(60)
        with contender.acquire():
            print(f"pause {order} the commit: holder.held: {holder.held}; contender.held: {contender.held}")
PYTHON
) || { cat log; exit 1; }
expected='pause after the commit: holder.held: True; contender.held: False
pause before the commit: holder.held: True; contender.held: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
