#!/usr/bin/env bash
# distlockd 1.0.3 (PyPI): the lock of a client that has disconnected does not expire. The README says that stale locks
# time out after 10 s, and the constant in the code is one hour, but neither timeout takes effect.
#
# The cleanup task scans the locks once at startup. The backoff loop after that scan only ends at shutdown. The script
# advances the wall clock by a day and waits for longer than the maximum backoff of 10 s. As a control, it then starts a
# second cleanup task, whose first scan removes the lock. Observed on 2026-12-31:
#
#     free lock: acquire returns True
#     one day later: acquire raises LockAcquisitionTimeout
#     after a forced scan: acquire returns True
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    distlockd==1.0.3 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, socket, time
from distlockd import server
from distlockd.client import Client
from distlockd.exceptions import LockAcquisitionTimeout

with socket.create_server(("127.0.0.1", 0)) as listener:
    address = listener.getsockname()

def acquire_and_disconnect(case):
    client = Client(*address)
    try:
        print(f"{case}: acquire returns", client.acquire("report", timeout=2))
    except LockAcquisitionTimeout:
        print(f"{case}: acquire raises LockAcquisitionTimeout")
    client._pool.close_all()

async def main():
    tasks = [asyncio.create_task(server.main(*address))]
    await asyncio.sleep(1)
    await asyncio.to_thread(acquire_and_disconnect, "free lock")
    real_time = time.time
    time.time = lambda: real_time() + 86400
    await asyncio.sleep(25)
    await asyncio.to_thread(acquire_and_disconnect, "one day later")
    tasks.append(asyncio.create_task(server.cleanup_stale_locks()))
    await asyncio.to_thread(acquire_and_disconnect, "after a forced scan")

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='free lock: acquire returns True
one day later: acquire raises LockAcquisitionTimeout
after a forced scan: acquire returns True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
