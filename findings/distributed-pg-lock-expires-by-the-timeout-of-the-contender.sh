#!/usr/bin/env bash
# distributed-pg-lock 0.1.2 (PyPI) on PostgreSQL 18.6 (conda-forge): a holder with `lock_timeout_minutes=60` loses its
# lock after half a minute to a client with `lock_timeout_minutes=0.5`, although its heartbeat thread is running. The
# README describes the option as the duration of the lock, recommends a longer one for heavy operations, and says that
# heartbeats prevent an early expiry.
#
# The holder sends heartbeats at a third of its own timeout, but the row does not store that timeout. A contender
# compares the age of the last heartbeat with its own setting. A longer timeout therefore makes the lock easier to lose.
# In the control case, the contender has the same timeout as the holder. Observed on 2027-01-03:
#
#     contender with 60 minutes: acquires False; holder has the lock: True; heartbeat thread running: True
#     contender with 0.5 minutes: acquires True; holder has the lock: False; heartbeat thread running: True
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
    distributed-pg-lock==0.1.2 sqlalchemy==2.1.10 psycopg2-binary==2.9.13 tenacity==9.1.2 \
    typing-extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, logging, os, signal, subprocess, time
from distributed_pg_lock import DistributedLockManager, db

logging.disable(logging.INFO)
# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)
db.initialize(db_url=f"postgresql+psycopg2://postgres@/postgres?host={run}")
db.create_tables()

holder = DistributedLockManager(lock_timeout_minutes=60, owner_id="holder")
lock = holder.get_lock("report")
assert lock.acquire()
time.sleep(32)
for minutes in 60, 0.5:
    acquired = DistributedLockManager(lock_timeout_minutes=minutes, owner_id="contender").get_lock("report").acquire()
    running = holder.health_check()["heartbeats"]["report"]
    print(f"contender with {minutes} minutes: acquires {acquired}; holder has the lock: {lock.is_acquired};",
          f"heartbeat thread running: {running}")
PYTHON
) || { cat log; exit 1; }
expected='contender with 60 minutes: acquires False; holder has the lock: True; heartbeat thread running: True
contender with 0.5 minutes: acquires True; holder has the lock: False; heartbeat thread running: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
