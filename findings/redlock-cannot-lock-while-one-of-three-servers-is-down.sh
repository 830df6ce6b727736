#!/usr/bin/env bash
# redlock 1.2.0 (PyPI) on Redis 8.8.0: `acquire` raises an error if one of three servers is down. The README defines the
# lock as acquired on a majority, and presents the library as the remedy for a single point of failure. The failed
# attempt also leaves its keys on the two other servers, so the lock stays unavailable after the third server is back.
#
# The loop over the servers does not catch connection errors, so neither the count nor the cleanup is reached. Observed
# on 2026-12-30:
#
#     three servers are up: True
#     two servers are up: ConnectionError
#     three servers are up again: False
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redlock==1.2.0 redis==2.10.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, subprocess, time
from redlock import RedLock

def start(path):
    server = subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2)
    atexit.register(server.kill)
    while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
        time.sleep(0.2)
    return server

def attempt():
    lock = RedLock("job", [{"unix_socket_path": path} for path in paths], ttl=600_000)
    try:
        acquired = lock.acquire()
    except Exception as error:
        return type(error).__name__
    lock.release()
    return acquired

paths = [os.path.abspath(f"{number}.sock") for number in range(3)]
servers = [start(path) for path in paths]
print("three servers are up:", attempt())
servers[2].terminate()
servers[2].wait()
print("two servers are up:", attempt())
start(paths[2])
print("three servers are up again:", attempt())
PYTHON
) || { cat log; exit 1; }
expected='three servers are up: True
two servers are up: ConnectionError
three servers are up again: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
