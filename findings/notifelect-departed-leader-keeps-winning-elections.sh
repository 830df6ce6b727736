#!/usr/bin/env bash
# notifelect 0.0.3 (PyPI) on PostgreSQL 18.6: a leader that has left its `Coordinator` block still takes part in
# elections. The remaining member loses every round until the former leader closes its database connection. Leaving the
# block is documented to remove the listener.
#
# The coordinator registers a lambda as its listener, and passes a different function to `remove_listener`, so it keeps
# answering pings. The script counts election rounds by the pings of the remaining member. Observed on 2026-12-30:
#
#     both are members: a leads: False; b leads: True
#     three rounds after b has left: a leads: False
#     three rounds after b has closed its connection: a leads: True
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
    notifelect==0.0.3 asyncpg==0.32.0 pydantic==2.14.4 pydantic-core==2.50.5 annotated-types==0.9.0 \
    typing-extensions==4.16.0 typing-inspection==0.4.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, json, os, signal, subprocess, time
from datetime import timedelta
import asyncpg
from notifelect.election_manager import Coordinator
from notifelect.queries import Queries

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

async def main():
    one, two, observer = [await asyncpg.connect(host=run, user="postgres") for _ in range(3)]
    await Queries(observer).install()
    timing = {"election_interval": timedelta(seconds=1), "election_timeout": timedelta(seconds=3)}
    a, b, pings = Coordinator(one, **timing), Coordinator(two, **timing), []

    async def three_rounds():
        pings.clear()
        while pings.count(("Ping", str(a.process_id))) < 4:
            await asyncio.sleep(0.1)

    def record(*arguments):
        message = json.loads(arguments[-1])
        pings.append((message["type"], message["process_id"]))

    await observer.add_listener("ch_notifelect", record)
    async with a as outcome:
        async with b as other:
            await three_rounds()
            print(f"both are members: a leads: {outcome.winner}; b leads: {other.winner}")
        await three_rounds()
        print("three rounds after b has left: a leads:", outcome.winner)
        await two.close()
        await three_rounds()
        print("three rounds after b has closed its connection: a leads:", outcome.winner)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='both are members: a leads: False; b leads: True
three rounds after b has left: a leads: False
three rounds after b has closed its connection: a leads: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
