#!/usr/bin/env bash
# aioredlock 0.7.3 (PyPI) on Redis 8.8.0: `extend` succeeds on a lock that has expired, even if another client has held
# the lock in the meantime. The first client cannot tell that its critical section was interrupted, and overwrites the
# other client's update. Redlock only extends a key that still exists with the client's value, and the README says that
# a lock is valid until its timeout.
#
# Extending uses the same script as acquiring, and that script creates a missing key. Observed on 2026-12-30:
#
#     the lock of a has expired, and b has locked, incremented and unlocked
#     a extends its lock without an error; valid: True
#     the counter after two increments: 1
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aioredlock==0.7.3 aioredis==1.3.1 attrs==26.1.0 async-timeout==5.0.1
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, subprocess, time
from aioredlock import Aioredlock

path = os.path.abspath("redis.sock")
atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
    time.sleep(0.2)

async def main():
    a, b, counter = Aioredlock([path]), Aioredlock([path]), 0
    lock = await a.lock("counter", lock_timeout=5)
    read_by_a = counter
    while await b.is_locked("counter"):
        await asyncio.sleep(0.2)
    async with await b.lock("counter", lock_timeout=600):
        counter += 1
    print("the lock of a has expired, and b has locked, incremented and unlocked")
    await lock.extend()
    print("a extends its lock without an error; valid:", lock.valid)
    counter = read_by_a + 1
    print("the counter after two increments:", counter)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='the lock of a has expired, and b has locked, incremented and unlocked
a extends its lock without an error; valid: True
the counter after two increments: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
