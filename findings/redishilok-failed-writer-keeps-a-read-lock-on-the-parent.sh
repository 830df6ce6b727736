#!/usr/bin/env bash
# redishilok 1.1.0 (PyPI) on Redis 8.8.0: a refused write lock on `a/b` leaves a read lock on `a` behind. Writers of `a`
# are then refused, although no client holds a lock. A refused read lock leaves nothing behind.
#
# The cleanup releases the last lock that it obtained in the mode of the request. After a failure, that lock is the read
# lock on the parent, and releasing it as a write lock has no effect. Observed on 2026-12-30:
#
#     read a/b: refused; write a after the holder has left: acquired
#     write a/b: refused; write a after the holder has left: refused
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redishilok==1.1.0 redis==5.3.1 pyjwt==2.15.1 async-timeout==5.0.1
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, os, subprocess, time
from redishilok import RedisHiLok, RedisHiLokError

path = os.path.abspath("redis.sock")
atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
    time.sleep(0.2)

async def attempt(lock, name):
    try:
        async with lock(name, block=False):
            return "acquired"
    except RedisHiLokError:
        return "refused"

async def main():
    holder, other = (RedisHiLok(f"unix://{path}", ttl=600_000, refresh_interval=0) for _ in range(2))
    for mode in ("read", "write"):
        async with holder.write("a/b"):
            result = await attempt(getattr(other, mode), "a/b")
        print(f"{mode} a/b: {result}; write a after the holder has left:", await attempt(holder.write, "a"))

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='read a/b: refused; write a after the holder has left: acquired
write a/b: refused; write a after the holder has left: refused'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
