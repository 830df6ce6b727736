#!/usr/bin/env bash
# redis-throttled-queue 1.0.0 (PyPI) on Redis 8.8.0 (conda-forge): `pop` returns None although the queue has an item
# whose key has used none of its limit. The item is only delivered in the next window, which is up to a minute later
# with `Resolution.MINUTE`.
#
# The first `pop` of a window that finds any keys copies their list, and `push` does not add to that copy. The script
# passes window numbers explicitly. In the control case the second item has the key of the first. Observed on
# 2026-12-31:
#
#     used key: length 1; same window report; next window None
#     new key: length 1; same window None; next window report
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-throttled-queue==1.0.0 redis==5.2.1 packaging==26.4 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from redis import Redis
from redis_throttled_queue import Resolution, ThrottledQueue

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

redis = Redis(unix_socket_path="socket", decode_responses=True)
for key in ("used", "new"):
    queue = ThrottledQueue(redis, key, limit=10, resolution=Resolution.MINUTE)
    queue.push("used", "backup")
    assert queue.pop(window=1) == "backup"
    queue.push(key, "report")
    print(f"{key} key: length {len(queue)}; same window {queue.pop(window=1)}; next window {queue.pop(window=2)}")
PYTHON
) || { cat log; exit 1; }
expected='used key: length 1; same window report; next window None
new key: length 1; same window None; next window report'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
