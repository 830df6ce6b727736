#!/usr/bin/env bash
# redis-rate-limiters 0.5.0 (PyPI) on Redis 8.8.0 (conda-forge): a token bucket with `max_sleep` rejects almost every
# request while the load is above its rate, instead of rejecting only the excess. The README describes the error as a
# lack of free tokens, but no request uses the tokens of the later seconds.
#
# The Lua script reserves a future token before the client compares the wait with `max_sleep`, and a rejected request
# does not return that token. Here the bucket gains one token per second, `max_sleep` is 2 s, and independent requests
# arrive for 20 s on a simulated clock. The control case sends at the rate of the bucket. Observed on 2026-12-31:
#
#     1 per second: 20 of 20 admitted; the last of them arrived at 19 s
#     2 per second: 5 of 40 admitted; the last of them arrived at 2 s
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-rate-limiters==0.5.0 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, datetime, subprocess, time, types
from limiters import MaxSleepExceededError, SyncTokenBucket, token_bucket
from redis import Redis

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

class SimulatedDatetime(datetime.datetime):
    @classmethod
    def now(cls):
        return cls.fromtimestamp(now)

# A waiting request does not delay the next arrival, so sleeping does not advance the clock.
token_bucket.time = types.SimpleNamespace(time=lambda: now, sleep=lambda seconds: None)
token_bucket.datetime = SimulatedDatetime
for rate in (1, 2):
    bucket = SyncTokenBucket(connection=Redis(unix_socket_path="socket"), name=str(rate),
                             capacity=1, refill_frequency=1, refill_amount=1, max_sleep=2)
    admitted = []
    for request in range(20 * rate):
        now = 1_000_000 + request / rate
        with contextlib.suppress(MaxSleepExceededError), bucket:
            admitted.append(request / rate)
    print(f"{rate} per second: {len(admitted)} of {20 * rate} admitted; the last of them arrived at {admitted[-1]:g} s")
PYTHON
) || { cat log; exit 1; }
expected='1 per second: 20 of 20 admitted; the last of them arrived at 19 s
2 per second: 5 of 40 admitted; the last of them arrived at 2 s'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
