#!/usr/bin/env bash
# redisify 0.2.0 (PyPI) on Redis 8.8.0 (conda-forge): when the block of a `RedisLimiter` raises an exception, the
# limiter returns the token to the shared bucket. After a slow request, this leaves fewer tokens for other clients than
# keeping the token would.
#
# `release` adds one token and resets the time of the last refill, without adding the tokens that have accrued since
# then. Here a request takes the last of 10 tokens and runs for a full refill period on a simulated clock. Observed on
# 2026-12-31:
#
#     the request succeeds and keeps its token: another client gets 10 of 10 tokens
#     the request fails and returns its token: another client gets 1 of 10 tokens
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redisify==0.2.0 redis==8.2.1 dill==0.4.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, subprocess, time
from redis.asyncio import Redis
from redisify import RedisLimiter
from redisify.config import connect_to_redis_client

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

now = 1000
time.time = lambda: now

async def run(name, fails):
    global now
    connect_to_redis_client(Redis(unix_socket_path="socket"))
    first, second = (RedisLimiter(name, rate_limit=10, time_period=10) for _ in range(2))
    for _ in range(9):
        assert await first.acquire()
    with contextlib.suppress(TimeoutError):
        async with first:
            now += 10
            if fails:
                raise TimeoutError
    granted = sum([await second.acquire() for _ in range(10)])
    print(f"the request {name} its token: another client gets {granted} of 10 tokens")

asyncio.run(run("succeeds and keeps", False))
asyncio.run(run("fails and returns", True))
PYTHON
) || { cat log; exit 1; }
expected='the request succeeds and keeps its token: another client gets 10 of 10 tokens
the request fails and returns its token: another client gets 1 of 10 tokens'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
