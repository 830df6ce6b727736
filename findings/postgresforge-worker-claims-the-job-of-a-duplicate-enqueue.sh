#!/usr/bin/env bash
# postgresforge 1.0.2 (PyPI) on PostgreSQL 18.6 (conda-forge): a second `enqueue` with the same `idempotency_key` can
# run the task a second time, although it returns the ID of the first job. The README says that duplicate attempts are
# ignored atomically. Its quick start calls `enqueue` on a connection without a transaction, as this script does.
#
# `enqueue` inserts the job, then inserts the key, and deletes the job again if the key exists. Without a transaction,
# the job is committed and can be claimed in between. It is then deleted while it runs, so the table shows no trace of
# the second run. The script polls the queue just before the key is inserted. In the control case, the caller opens a
# transaction. Observed on 2027-01-03:
#
#     in a transaction: same ID returned: True; jobs in the table: 1; jobs claimed: 1
#     without a transaction: same ID returned: True; jobs in the table: 1; jobs claimed: 2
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
    postgresforge==1.0.2 asyncpg==0.32.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, os, pkgutil, signal, subprocess, time
import asyncpg
from postforge.queue import claim, complete, enqueue

# PostgreSQL refuses to run as root.
run, user = os.path.abspath("run"), "nobody" if os.getuid() == 0 else None
subprocess.run(["env/bin/initdb", "--no-sync", "-U", "postgres", "run/data"], user=user, stdout=2, check=True)
server = subprocess.Popen(["env/bin/postgres", "-D", "run/data", "-h", "", "-k", run], user=user, stdout=2)
atexit.register(lambda: (server.send_signal(signal.SIGINT), server.wait()))
while subprocess.run(["env/bin/pg_isready", "-h", run, "-U", "postgres"], stdout=2).returncode:
    time.sleep(0.2)

async def check(queue, transaction):
    claimed = []

    class ScheduledConnection(asyncpg.Connection):
        async def fetchval(self, query, *args):
            if "INSERT INTO postforge_idempotency" in query and (job := await claim(worker, queue)):
                claimed.append(job)
            return await super().fetchval(query, *args)

    worker = await asyncpg.connect(host=run, user="postgres")
    producer = await asyncpg.connect(host=run, user="postgres", connection_class=ScheduledConnection)
    await worker.execute(pkgutil.get_data("postforge", "schema.sql").decode())
    request = queue, "send_invoice", {"order": 7}
    first = await enqueue(worker, *request, idempotency_key="order-7")
    claimed.append(await claim(worker, queue))
    await complete(worker, first, claimed[0].lease_token)
    async with transaction(producer):
        second = await enqueue(producer, *request, idempotency_key="order-7")
    rows = await worker.fetchval("SELECT count(*) FROM postforge_jobs WHERE queue_name = $1", queue)
    print(f"{queue}: same ID returned: {first == second}; jobs in the table: {rows}; jobs claimed: {len(claimed)}")

asyncio.run(check("in a transaction", asyncpg.Connection.transaction))
asyncio.run(check("without a transaction", contextlib.nullcontext))
PYTHON
) || { cat log; exit 1; }
expected='in a transaction: same ID returned: True; jobs in the table: 1; jobs claimed: 1
without a transaction: same ID returned: True; jobs in the table: 1; jobs claimed: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
