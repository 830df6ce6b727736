#!/usr/bin/env bash
# redlock-ng 2.0.4 (PyPI) on Redis 8.8.0: `extend(lock, additional_ttl)` is documented to extend a lock by that many
# milliseconds, but replaces the remaining time. A lock of ten minutes that is extended by one second ends after one
# second. Its `valid` and `validity` attributes do not change, and a second client acquires the resource.
#
# The script behind the method passes the argument to `PEXPIRE` without adding the current TTL. Observed on 2026-12-30:
#
#     a holds the lock for 600 s; b acquires: False
#     a extends by 1 s: True
#     2 s later, b acquires: True
#     a reports a valid lock with more than 500 s: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redlock-ng==2.0.4 redis==5.3.1 pyjwt==2.15.1 async-timeout==5.0.1 pydantic==2.14.4 pydantic-core==2.50.5 \
    annotated-types==0.9.0 typing-extensions==4.16.0 typing-inspection==0.4.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, subprocess, time
from redlock import Redlock, RedlockConfig

path = os.path.abspath("redis.sock")
atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
    time.sleep(0.2)

config = RedlockConfig(masters=[f"unix://{path}"], socket_timeout=60, socket_connect_timeout=60)
a, b = Redlock(config), Redlock(config)
lock = a.acquire("job", ttl=600_000)
print("a holds the lock for 600 s; b acquires:", b.acquire("job", ttl=600_000) is not None)
print("a extends by 1 s:", a.extend(lock, additional_ttl=1000))
time.sleep(2)
print("2 s later, b acquires:", b.acquire("job", ttl=600_000) is not None)
print("a reports a valid lock with more than 500 s:", lock.valid and lock.validity > 500_000)
PYTHON
) || { cat log; exit 1; }
expected='a holds the lock for 600 s; b acquires: False
a extends by 1 s: True
2 s later, b acquires: True
a reports a valid lock with more than 500 s: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
