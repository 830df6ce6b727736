#!/usr/bin/env bash
# asyncpg-lock 0.0.3 (PyPI) on PostgreSQL 18.6 (conda-forge): if a guard loses its session without notice just after it
# acquires the lock, it still starts its work, which then overlaps with the work of the next holder. The README says
# that the work does not run concurrently.
#
# A new holder waits for `after_acquire_delay`, which gives the previous holder time to detect a lost session. But the
# guard sends no keep-alive during that delay, and then starts the work without waiting for the first reply. Here a
# proxy closes only the server's side of the connection. In the control case this happens after the work has started.
# Observed on 2026-12-31:
#
#     fault during the work: a starts, a loses its session, a stops, b starts
#     fault during the delay: a loses its session, a starts, b starts, a stops
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    postgresql=18.6 >log 2>&1 || { cat log; exit 1; }
chmod 755 .
mkdir -m 777 run
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    asyncpg-lock==0.0.3 asyncpg==0.32.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, signal, subprocess, time
import asyncpg
from asyncpg_lock import AdvisoryLockGuard, connect_func

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

async def scenario(key, phase):
    events, upstreams = [], []

    async def forward(reader, writer):
        while data := await reader.read(65536):
            if not writer.is_closing():
                writer.write(data)

    async def accept(reader, writer):
        replies, upstream = await asyncio.open_unix_connection("run/.s.PGSQL.5432")
        upstreams.append(upstream)
        await asyncio.gather(forward(reader, upstream), forward(replies, writer))

    def start(name, **address):
        async def work():
            events.append(f"{name} starts")
            try:
                await asyncio.sleep(600)
            finally:
                events.append(f"{name} stops")

        guard = AdvisoryLockGuard(connect=connect_func(user="postgres", ssl=False, **address),
                                  reacquire_delay=0.1, after_acquire_delay=12)
        return asyncio.create_task(guard.run(key, work))

    proxy = await asyncio.start_server(accept, "127.0.0.1", 0)
    admin = await asyncpg.connect(host=run, user="postgres")
    guards = [start("a", host="127.0.0.1", port=proxy.sockets[0].getsockname()[1])]
    while not await admin.fetchval("select count(*) from pg_locks where locktype = 'advisory' and objid = $1", key):
        await asyncio.sleep(0.05)
    guards.append(start("b", host=run))
    while phase == "work" and not events:
        await asyncio.sleep(0.05)
    await asyncio.sleep(0.5)
    upstreams[0].close()
    events.append("a loses its session")
    await asyncio.sleep(20)
    print(f"fault during the {phase}:", ", ".join(events))

asyncio.run(scenario(1, "work"))
asyncio.run(scenario(2, "delay"))
PYTHON
) || { cat log; exit 1; }
expected='fault during the work: a starts, a loses its session, a stops, b starts
fault during the delay: a loses its session, a starts, b starts, a stops'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
