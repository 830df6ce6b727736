#!/usr/bin/env bash
# redishilok 1.1.0 (PyPI) on Redis 8.8.0: a failed `RedisRWLockCtx.write(block=False)` removes the write lock of the
# current holder. The next attempt succeeds while the holder is still in its block, although write locks are documented
# as exclusive.
#
# The context manager releases the lock even if it did not acquire it, and the release script deletes the writer without
# comparing its identifier. Automatic refresh is off, so the holder does not notice. Observed on 2026-12-30:
#
#     a is writing; attempt 1 of b: refused
#     a is writing; attempt 2 of b: acquired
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
from redishilok import RedisHiLokError, RedisRWLockCtx

path = os.path.abspath("redis.sock")
atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
    time.sleep(0.2)

async def main():
    a, b = (RedisRWLockCtx(f"unix://{path}", "report", ttl=600_000, refresh_interval=0) for _ in range(2))
    async with a.write():
        for attempt in (1, 2):
            try:
                async with b.write(block=False):
                    print(f"a is writing; attempt {attempt} of b: acquired")
            except RedisHiLokError:
                print(f"a is writing; attempt {attempt} of b: refused")

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='a is writing; attempt 1 of b: refused
a is writing; attempt 2 of b: acquired'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
