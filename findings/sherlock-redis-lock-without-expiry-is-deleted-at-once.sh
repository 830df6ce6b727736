#!/usr/bin/env bash
# sherlock 0.4.1 (PyPI) on Redis 8.8.0 (conda-forge): a `RedisLock` with `expire=None`, which is documented not to
# expire, is granted to every caller at the same time.
#
# The client sends -1 for no expiry. Redis passes arguments to Lua as strings, and the lock's script compares the
# argument with the number -1, so the two never match. The script then sets a negative TTL, which deletes the key.
# Observed on 2026-12-31:
#
#     expire=600: three callers acquire: [True, False, False]; keys in Redis: 1
#     expire=None: three callers acquire: [True, True, True]; keys in Redis: 0
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    sherlock==0.4.1 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, subprocess, time
from redis import Redis
from sherlock import RedisLock

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

for database, expire in enumerate([600, None]):
    client = Redis(unix_socket_path="socket", db=database)
    locks = [RedisLock("job", client=client, expire=expire) for _ in range(3)]
    results = [lock.acquire(blocking=False) for lock in locks]
    print(f"expire={expire}: three callers acquire: {results}; keys in Redis: {client.dbsize()}")
    # The destructor of a lock needs the server.
    del locks
PYTHON
) || { cat log; exit 1; }
expected='expire=600: three callers acquire: [True, False, False]; keys in Redis: 1
expire=None: three callers acquire: [True, True, True]; keys in Redis: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
