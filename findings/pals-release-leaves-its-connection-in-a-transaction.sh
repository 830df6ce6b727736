#!/usr/bin/env bash
# PALs 0.4.0 (PyPI) on PostgreSQL 18.6: a released lock returns its connection to the pool with an open transaction. On
# a server that sets `idle_in_transaction_session_timeout`, PostgreSQL terminates that connection, and the next
# acquisition of a free lock raises an error. A lock that is held for longer than the timeout is not affected.
#
# The pool's `checkin` handler calls `pg_advisory_unlock_all()` after SQLAlchemy's rollback. The driver starts a
# transaction for that statement, and the handler never ends it. Observed on 2026-12-30:
#
#     the connection while the lock is held: idle
#     the connection after the release: idle in transaction
#     acquire after the timeout raises a database error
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
    pals==0.4.0 sqlalchemy==2.1.10 greenlet==3.5.6 psycopg2-binary==2.9.13 typing-extensions==4.16.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, signal, subprocess, time
import pals, psycopg2
from sqlalchemy.exc import DBAPIError

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

admin = psycopg2.connect(host=run, user="postgres")
admin.autocommit = True
cursor = admin.cursor()
cursor.execute("alter role postgres set idle_in_transaction_session_timeout = '10s'")

def states():
    cursor.execute("select state from pg_stat_activity where application_name = 'locker'")
    return ", ".join(state for state, in cursor.fetchall())

locker = pals.Locker("demo", f"postgresql+psycopg2://postgres@/postgres?host={run}&application_name=locker")
with locker.lock("job"):
    time.sleep(11)
    print("the connection while the lock is held:", states())
print("the connection after the release:", states())
while states():
    time.sleep(0.2)
try:
    print("acquire after the timeout:", locker.lock("job").acquire())
except DBAPIError:
    print("acquire after the timeout raises a database error")
PYTHON
) || { cat log; exit 1; }
expected='the connection while the lock is held: idle
the connection after the release: idle in transaction
acquire after the timeout raises a database error'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
