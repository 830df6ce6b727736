#!/usr/bin/env bash
# dislock 0.1.0 (PyPI) on PostgreSQL 18.6 (conda-forge): if the connection to the database stalls, the wrapped command
# keeps running after another process has acquired the lease, and dislock exits with 0. The README says that a missed
# deadline terminates the command with exit code 75, and that success is never reported for a lock that was lost.
#
# The renewal thread checks its deadline only before and after a query, and the query has no timeout. On exit, dislock
# waits 3 s for that thread and then treats the lease as held. Here a proxy refuses new connections and stops forwarding
# on the existing ones. The TTL is 10 s, and the command is checked 15 s after the second process has run. In the
# control case, the proxy closes the existing connections instead. Observed on 2027-01-03:
#
#     connection closed: second process has run; first command terminated; exit code 75
#     connection stalled: second process has run; first command still running; exit code 0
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
    dislock==0.1.0 psycopg==3.3.11 psycopg-binary==3.3.11 croniter==8.0.1 python-dateutil==2.9.0.post0 six==1.17.0 \
    typing-extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, signal, subprocess, sys, time
from subprocess import PIPE
import psycopg

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)
database = psycopg.connect(host=run, user="postgres", autocommit=True)
database.execute("CREATE TABLE key_value (key text PRIMARY KEY, value text NOT NULL, expire_at timestamptz NOT NULL)")

def dislock(key, host, *command):
    env = dict(os.environ, URL=f"host={host} user=postgres", LOCK_KEY=key, LOCK_STRATEGY="lease",
               RUN_LOCK_TTL_SECONDS="10", LOCK_LEASE_INTERVAL="1")
    return asyncio.create_subprocess_exec(sys.executable, "-m", "dislock", "URL", *command,
                                          env=env, stdin=PIPE, stdout=PIPE)

def expiry():
    return database.execute("SELECT max(expire_at) FROM key_value").fetchone()

async def check(fault):
    writers = []

    async def forward(reader, writer):
        writers.append(writer)
        while (data := await reader.read(65536)) and proxy.is_serving():
            writer.write(data)

    async def accept(client_reader, client_writer):
        server_reader, server_writer = await asyncio.open_unix_connection(f"{run}/.s.PGSQL.5432")
        await asyncio.gather(forward(client_reader, server_writer), forward(server_reader, client_writer))

    os.mkdir(fault)
    proxy = await asyncio.start_unix_server(accept, f"{fault}/.s.PGSQL.5432")
    # The command runs until its standard input is closed.
    first = await dislock(fault, os.path.abspath(fault), "sh", "-c", "echo started; exec cat")
    assert await first.stdout.readline() == b"started\n"
    # Wait for a renewal, so that the renewal thread is connected.
    before = expiry()
    while expiry() == before:
        await asyncio.sleep(0.1)
    proxy.close()
    if fault == "closed":
        for writer in writers:
            writer.close()
    while not (await (await dislock(fault, run, "echo", "acquired")).communicate())[0]:
        await asyncio.sleep(1)
    await asyncio.sleep(15)
    first.stdin.write(b"running\n")
    first.stdin.close()
    state = "still running" if await first.stdout.read() else "terminated"
    print(f"connection {fault}: second process has run; first command {state}; exit code {await first.wait()}")

for fault in "closed", "stalled":
    asyncio.run(check(fault))
PYTHON
) || { cat log; exit 1; }
expected='connection closed: second process has run; first command terminated; exit code 75
connection stalled: second process has run; first command still running; exit code 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
