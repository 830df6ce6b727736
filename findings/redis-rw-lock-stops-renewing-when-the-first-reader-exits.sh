#!/usr/bin/env bash
# redis-rw-lock 1.0.6 (PyPI) on Redis 8.8.0 (conda-forge): with `auto_renew=True`, a writer acquires the lock while a
# live reader still holds it, if the reader that entered first has released the lock and exited.
#
# All readers share one key that excludes writers, and only the process of the first reader renews that key. Later
# readers just increment a counter. In the control case the second reader leaves, and the first one keeps the lock. The
# TTL is 4 s, and the script observes the writer for 12 s. Observed on 2026-12-31:
#
#     the second reader exits, the first keeps reading: the writer waits
#     the first reader exits, the second keeps reading: the writer acquires the lock
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-rw-lock==1.0.6 python-redis-lock==4.0.1 redis==5.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, multiprocessing, subprocess, time
from redis import Redis
from redis_rw_lock import RWLock

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

context = multiprocessing.get_context("fork")

class Client(context.Process):
    def __init__(self, resource, mode):
        super().__init__(daemon=True)
        self.resource, self.mode = resource, mode
        self.acquired, self.leave = context.Event(), context.Event()
        self.start()

    def run(self):
        lock = RWLock(Redis(unix_socket_path="socket"), self.resource, self.mode, expire=4, auto_renew=True)
        lock.acquire()
        self.acquired.set()
        self.leave.wait()
        lock.release()

for leaves, stays in (("second", "first"), ("first", "second")):
    readers = {}
    for name in ("first", "second"):
        readers[name] = Client(leaves, RWLock.READ)
        assert readers[name].acquired.wait(30)
    readers[leaves].leave.set()
    readers[leaves].join()
    writer = Client(leaves, RWLock.WRITE)
    result = "acquires the lock" if writer.acquired.wait(12) else "waits"
    assert readers[leaves].exitcode == 0 and readers[stays].is_alive() and writer.is_alive()
    print(f"the {leaves} reader exits, the {stays} keeps reading: the writer {result}")
PYTHON
) || { cat log; exit 1; }
expected='the second reader exits, the first keeps reading: the writer waits
the first reader exits, the second keeps reading: the writer acquires the lock'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
