#!/usr/bin/env bash
# mongolock 1.3.4 (PyPI) on MongoDB 8.3.7: a client that waits for a lock for longer than its own `expire` period gets a
# lock that has already expired. `lock` returns True, and the next client acquires the same lock at once.
#
# The expiry time is computed once, before the wait. A shorter wait shortens the lease by the same amount. Observed on
# 2026-12-30:
#
#     a acquires the lock for 12 s: True
#     b waits, and acquires the lock for 10 s: True
#     c acquires the lock without waiting: True
#     less than 10 s have passed since b acquired the lock: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge mongodb=8.3.7 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    mongolock==1.3.4 pymongo==3.13.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time
from mongolock import MongoLock
from pymongo import MongoClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
os.mkdir("data")
server = subprocess.Popen(["env/bin/mongod", "--dbpath", "data", "--bind_ip", "127.0.0.1", "--port", str(port),
                           "--nounixsocket"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))
client = MongoClient("127.0.0.1", port, serverSelectionTimeoutMS=300000)
client.admin.command("ping")

a, b, c = (MongoLock(client=client) for _ in range(3))
# Creating the collection can be slow, so it must not count against the first lease.
client.mongolock.create_collection("lock")
print("a acquires the lock for 12 s:", a.lock("job", "a", expire=12))
print("b waits, and acquires the lock for 10 s:", b.lock("job", "b", timeout=300, expire=10))
acquired = time.monotonic()
print("c acquires the lock without waiting:", c.lock("job", "c", expire=10))
print("less than 10 s have passed since b acquired the lock:", time.monotonic() - acquired < 10)
PYTHON
) || { cat log; exit 1; }
expected='a acquires the lock for 12 s: True
b waits, and acquires the lock for 10 s: True
c acquires the lock without waiting: True
less than 10 s have passed since b acquired the lock: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
