#!/usr/bin/env bash
# redis-reservation 1.0.1 (PyPI) on Redis 8.8.0 (conda-forge): SIGTERM releases the lock of a worker, but no longer
# terminates the worker. It continues its `with` block while a successor holds the lock.
#
# The constructor installs a SIGTERM handler that releases the lock and calls the previous handler. If the signal had
# its default action, that action is skipped. In the control case the worker has first installed a handler that exits.
# Observed on 2026-12-31:
#
#     exit handler: successor acquires: True; worker writes afterwards: False
#     no handler: successor acquires: True; worker writes afterwards: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-reservation==1.0.1 redis==3.0.1 kayvee==3.0.0 future==0.18.2 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, multiprocessing, signal, subprocess, sys, time
from unittest.mock import Mock
from redis import Redis
from redis_reservation import ReserveResource

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

redis = Redis(unix_socket_path="socket")

def work(case):
    signal.signal(signal.SIGTERM, signal.SIG_DFL if case == "no handler" else lambda *_: sys.exit())
    with ReserveResource(redis, case, "worker", kvlogger=Mock()).lock() as acquired:
        assert acquired is True
        redis.rpush("entered", 1)
        redis.blpop(f"resume {case}", 30)
        redis.set(f"written {case}", 1)

for case in ("exit handler", "no handler"):
    worker = multiprocessing.Process(target=work, args=(case,))
    worker.start()
    assert redis.blpop("entered", 30)
    successor = ReserveResource(redis, case, "successor", kvlogger=Mock(), heartbeat_interval=0)
    assert not successor.reserve()
    time.sleep(1)
    worker.terminate()
    worker.join(3)
    acquired = successor.reserve()
    redis.rpush(f"resume {case}", 1)
    worker.join()
    print(f"{case}: successor acquires: {acquired}; worker writes afterwards:", bool(redis.get(f"written {case}")))
PYTHON
) || { cat log; exit 1; }
expected='exit handler: successor acquires: True; worker writes afterwards: False
no handler: successor acquires: True; worker writes afterwards: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
