#!/usr/bin/env bash
# redishilok 1.1.0 (PyPI) on Redis 8.8.0: a client with a short TTL ends the read locks of other clients early. A lock
# on `a/x` with a TTL of ten minutes stops excluding writers of `a` one second after another client has locked and
# released the unrelated path `a/y`.
#
# All readers of a path share one Redis list, and every acquisition overwrites the expiry of that list with its own TTL.
# The lock on a path includes a read lock on each ancestor. Observed on 2026-12-30:
#
#     a/x is locked; write a: refused
#     a/y was read with a TTL of one second; write a: acquired
#     a/x is still locked: True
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

async def main():
    holder, writer = (RedisHiLok(f"unix://{path}", ttl=600_000) for _ in range(2))
    brief = RedisHiLok(f"unix://{path}", ttl=1000, refresh_interval=0)

    async def write_parent():
        await asyncio.sleep(2)
        try:
            await writer.acquire_write("a", block=False)
            return "acquired"
        except RedisHiLokError:
            return "refused"

    await holder.acquire_write("a/x")
    print("a/x is locked; write a:", await write_parent())
    async with brief.read("a/y"):
        pass
    print("a/y was read with a TTL of one second; write a:", await write_parent())
    print("a/x is still locked:", (await holder.status("a/x", "observer"))[-1].held)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='a/x is locked; write a: refused
a/y was read with a TTL of one second; write a: acquired
a/x is still locked: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
