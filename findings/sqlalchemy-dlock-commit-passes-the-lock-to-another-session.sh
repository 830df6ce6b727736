#!/usr/bin/env bash
# sqlalchemy-dlock 0.9.0 (PyPI) on PostgreSQL 18.6: after a session commits inside the `with` block of its lock, another
# session can acquire the same lock. The first session's release then raises an error. The README's example for ORM
# sessions commits at exactly this place.
#
# The advisory lock belongs to a database connection, and a session returns its connection to the pool when it commits.
# The session that gets this connection next already holds the lock as far as PostgreSQL is concerned. The README ties
# locks to a connection and warns in general about the lifecycle of a session, but does not say that a commit gives the
# connection away. Observed on 2026-12-30:
#
#     before a commits, b acquires the lock: False
#     after a commits, c acquires the lock: True
#     a reports that it holds the lock: True
#     a leaves the block: SqlAlchemyDLockDatabaseError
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
    sqlalchemy-dlock==0.9.0 sqlalchemy==2.1.10 greenlet==3.5.6 psycopg2-binary==2.9.13 typing-extensions==4.16.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, signal, subprocess, time
from sqlalchemy import create_engine, text
from sqlalchemy.orm import sessionmaker
from sqlalchemy_dlock import create_sadlock

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

Session = sessionmaker(create_engine(f"postgresql+psycopg2://postgres@/postgres?host={run}"))
with Session() as a, Session() as b, Session() as c:
    try:
        with create_sadlock(a, "account") as lock:
            print("before a commits, b acquires the lock:", create_sadlock(b, "account").acquire(block=False))
            a.execute(text("create table account (balance integer)"))
            a.commit()
            print("after a commits, c acquires the lock:", create_sadlock(c, "account").acquire(block=False))
            print("a reports that it holds the lock:", lock.locked)
    except Exception as error:
        print("a leaves the block:", type(error).__name__)
PYTHON
) || { cat log; exit 1; }
expected='before a commits, b acquires the lock: False
after a commits, c acquires the lock: True
a reports that it holds the lock: True
a leaves the block: SqlAlchemyDLockDatabaseError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
