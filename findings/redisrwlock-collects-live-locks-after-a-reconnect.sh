#!/usr/bin/env bash
# redisrwlock 0.1.2 (PyPI) on Redis 8.8.0: once a client has reconnected, the garbage collector removes a lock that it
# acquires after the reconnect. A second client then gets the same write lock. The collector is documented to remove the
# locks of clients that have exited.
#
# The collector recognizes live clients by the name of their connection. The client sets that name once, in its
# constructor, and redis-py reconnects without it. Here the server closes the connection through its idle timeout, while
# the client holds no lock. Observed on 2026-12-30:
#
#     first connection: a acquires: True; b acquires after a collection: False
#     second connection: a acquires: True; b acquires after a collection: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redisrwlock==0.1.2 redis==2.10.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, subprocess, time
import redis
from redisrwlock import Rwlock, RwlockClient

path = os.path.abspath("redis.sock")
atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
    time.sleep(0.2)

def client(node):
    return RwlockClient(redis.StrictRedis(unix_socket_path=path), node=node)

def contend(label):
    lock = holder.lock(label, Rwlock.WRITE)
    client("collector").gc()
    other = client("other").lock(label, Rwlock.WRITE)
    print(f"{label}: a acquires: {lock.status == Rwlock.OK}; b acquires after a collection:", other.status == Rwlock.OK)
    holder.unlock(lock)

admin, holder = redis.StrictRedis(unix_socket_path=path), client("holder")
contend("first connection")
admin.config_set("timeout", 2)
while any("holder" in connection["name"] for connection in admin.client_list()):
    time.sleep(0.2)
admin.config_set("timeout", 0)
contend("second connection")
PYTHON
) || { cat log; exit 1; }
expected='first connection: a acquires: True; b acquires after a collection: False
second connection: a acquires: True; b acquires after a collection: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
