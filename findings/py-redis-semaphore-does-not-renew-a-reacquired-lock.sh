#!/usr/bin/env bash
# py-redis-semaphore 0.2.0 (PyPI) on Redis 8.8.0 (conda-forge): a `Mutex` that is acquired again after it was lost is
# never renewed. The lock expires and another client acquires it, but `on_lock_lost` is not called for this second loss.
#
# The heartbeat thread exits at the first loss, but the mutex keeps its reference to the heartbeat, so `acquire` does
# not start another. The control case calls `release` on the lost lock first, which clears the reference. FLUSHALL
# stands for a restart of a server without persistence. Observed on 2026-12-31:
#
#     release, then acquire: after two timeouts, is_acquired: True; new loss callbacks: 0; a rival acquires: False
#     acquire only: after two timeouts, is_acquired: True; new loss callbacks: 0; a rival acquires: True
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    py-redis-semaphore==0.2.0 redis==5.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, queue, subprocess, time
from redis import Redis
from redis_semaphore import Mutex

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

client = Redis(unix_socket_path="socket")
for name, release in ("release, then acquire", True), ("acquire only", False):
    losses = queue.Queue()
    mutex = Mutex(client, f"job-{release}", lock_timeout=5, refresh_interval=0.5, on_lock_lost=losses.put)
    assert mutex.acquire(blocking=False).success
    client.flushall()
    losses.get(timeout=60)
    if release:
        mutex.release()
    assert mutex.acquire(blocking=False).success
    time.sleep(10)
    taken = Mutex(client, f"job-{release}").acquire(blocking=False).success
    print(f"{name}: after two timeouts, is_acquired: {mutex.is_acquired}; new loss callbacks: {losses.qsize()}; "
          f"a rival acquires: {taken}")
    mutex.release()
PYTHON
) || { cat log; exit 1; }
expected='release, then acquire: after two timeouts, is_acquired: True; new loss callbacks: 0; a rival acquires: False
acquire only: after two timeouts, is_acquired: True; new loss callbacks: 0; a rival acquires: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
