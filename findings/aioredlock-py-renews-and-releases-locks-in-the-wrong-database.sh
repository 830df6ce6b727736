#!/usr/bin/env bash
# aioredlock-py 0.1.5 (PyPI) on Redis 8.8.0 (conda-forge): after a process has used a lock in one Redis database, its
# locks in any other database are neither renewed nor released. Another client acquires such a lock while the holder is
# inside its `async with` block, and no error is raised. The README says that a held lock is renewed automatically.
#
# The renewal and release scripts are cached in a class attribute, and each remains bound to the client that first used
# it. Only the SET that acquires a lock uses the client passed to `Redisson`. Each lock here has a TTL of 9 s and is
# held for 11 s. Database 0 is the control case. The script uses Python 3.10, because aioredis cannot be imported in
# later versions. Observed on 2027-01-03:
#
#     database 0: released on exit: True; holders after 11 s: 1
#     database 1: released on exit: False; holders after 11 s: 2
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    python=3.10 redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aioredlock-py==0.1.5 aioredis==2.0.1 async-timeout==5.0.1 typing-extensions==4.16.0 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import asyncio, atexit, subprocess, time
from aioredis import Redis
from aioredlock_py import Redisson

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def main():
    for db in 0, 1:
        holder, contender = (Redis(unix_socket_path="socket", db=db) for _ in range(2))
        async with Redisson(holder, key="short", ex=600) as lock:
            assert lock
        released = not await contender.exists("redisson:short")
        async with Redisson(holder, key="long", ex=9) as lock:
            await asyncio.sleep(11)
            async with Redisson(contender, key="long", retry_times=1) as other:
                holders = sum(bool(each and each.is_locked()) for each in (lock, other))
        print(f"database {db}: released on exit: {released}; holders after 11 s: {holders}")

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='database 0: released on exit: True; holders after 11 s: 1
database 1: released on exit: False; holders after 11 s: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
