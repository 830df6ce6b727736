#!/usr/bin/env bash
# django-pgware 1.0.0 (PyPI) on PostgreSQL 18.6: leaving an `async_advisory_lock` block also releases the lock of the
# enclosing block, which has a different key. Another session acquires the outer lock while its block is still running.
# The synchronous `advisory_lock` keeps the outer lock.
#
# The asynchronous variant closes Django's connection on exit, and all advisory locks of that connection end with it.
# The package documents the close, but names only a reconnect as its cost. The other session waits up to ten seconds,
# because PostgreSQL handles a closed connection asynchronously. Observed on 2026-12-30:
#
#     sync, in block 1 after block 2: another session times out on lock 1
#     async, in blocks 1 and 2: another session times out on lock 1
#     async, in block 1 after block 2: another session acquires lock 1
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
    django-pgware==1.0.0 django==5.2.20 asgiref==3.14.0 sqlparse==0.6.1 psycopg2-binary==2.9.13
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, signal, subprocess, time
import psycopg2
from django.conf import settings
from django_pg_utils import advisory_lock, async_advisory_lock

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

database = {"ENGINE": "django.db.backends.postgresql", "HOST": run, "NAME": "postgres", "USER": "postgres"}
settings.configure(DATABASES={"default": database})
other = psycopg2.connect(host=run, user="postgres", options="-c lock_timeout=10s")

def contend(label):
    try:
        with other, other.cursor() as cursor:
            cursor.execute("select pg_advisory_xact_lock(1)")
        print(f"{label}: another session acquires lock 1")
    except psycopg2.errors.LockNotAvailable:
        print(f"{label}: another session times out on lock 1")

with advisory_lock(1):
    with advisory_lock(2):
        pass
    contend("sync, in block 1 after block 2")

async def main():
    async with async_advisory_lock(1):
        async with async_advisory_lock(2):
            contend("async, in blocks 1 and 2")
        contend("async, in block 1 after block 2")

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='sync, in block 1 after block 2: another session times out on lock 1
async, in blocks 1 and 2: another session times out on lock 1
async, in block 1 after block 2: another session acquires lock 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
