#!/usr/bin/env bash
# self-limiters 0.4.0 (PyPI) on Redis 8.8.0: a semaphore of capacity 1 admits a second holder, although no holder has
# kept it for as long as `expiry`. The README says that the state is only reset after nobody has used the semaphore for
# that long. Both holders then return a permit, so later clients also enter two at a time.
#
# A release sets the TTL of the key that marks the semaphore as initialized, and an acquisition does not renew it. If
# the key expires during the next hold, the next client creates a full set of permits. Observed on 2026-12-30:
#
#     expiry is 10 s; a enters 7 s after the last release
#     b enters at once: False
#     a has held the semaphore for less than 10 s: True; b enters: True
#     after both have left, c enters, and d enters too: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages self-limiters==0.4.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 -u - 2>log <<'PYTHON'
import asyncio, atexit, os, socket, subprocess, time
from self_limiters import MaxSleepExceededError, Semaphore

with socket.create_server(("127.0.0.1", 0)) as listener:
    port = str(listener.getsockname()[1])
server = subprocess.Popen(["env/bin/redis-server", "--bind", "127.0.0.1", "--port", port], stdout=2)
atexit.register(server.kill)
while subprocess.run(["env/bin/redis-cli", "-p", port, "ping"], stdout=2).returncode:
    time.sleep(0.2)

def semaphore():
    return Semaphore(name="job", capacity=1, max_sleep=1, expiry=10, redis_url=f"redis://127.0.0.1:{port}")

async def enters():
    try:
        async with semaphore():
            return True
    except MaxSleepExceededError:
        return False

async def main():
    assert await enters()
    await asyncio.sleep(7)
    start = time.monotonic()
    async with semaphore():
        print("expiry is 10 s; a enters 7 s after the last release")
        print("b enters at once:", await enters())
        await asyncio.sleep(3)
        entered = await enters()
        print(f"a has held the semaphore for less than 10 s: {time.monotonic() - start < 10}; b enters: {entered}")
    async with semaphore():
        print("after both have left, c enters, and d enters too:", await enters())

asyncio.run(main())
server.kill()
# The library has no way to stop its threads, so skip the interpreter's shutdown.
os._exit(0)
PYTHON
) || { cat log; exit 1; }
expected='expiry is 10 s; a enters 7 s after the last release
b enters at once: False
a has held the semaphore for less than 10 s: True; b enters: True
after both have left, c enters, and d enters too: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
