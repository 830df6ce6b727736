#!/usr/bin/env bash
# mithril-locks 0.1.0 (PyPI) on Redis 8.8.0 (conda-forge): a forked child that never uses the lock releases the lock of
# its parent when it exits normally. A second client acquires the lock while the parent still reports ACQUIRED.
#
# An `atexit` handler releases every held lock without checking the process ID, and the child inherits both the handler
# and the owner ID. In the control case the child calls `os._exit`, which skips the handler. Observed on 2026-12-31:
#
#     child calls os._exit: second client acquires: False; parent: ACQUIRED
#     child calls sys.exit: second client acquires: True; parent: ACQUIRED
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    mithril-locks==0.1.0 redis==7.4.1 opentelemetry-api==1.46.2 sqlalchemy==2.1.10 greenlet==3.5.6 \
    structlog==25.5.0 typing-extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, subprocess, sys, time
import structlog
from mithril import Lock, LockTimeoutError
from mithril.backends import RedisBackend
from redis import Redis

server = subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2)
atexit.register(server.kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))

def lock(name):
    return Lock(name, backend=RedisBackend(Redis(unix_socket_path="socket")), ttl=600)

def can_acquire(name):
    try:
        return bool(lock(name).acquire(blocking=False))
    except LockTimeoutError:
        return False

for case, exit_child in (("os._exit", os._exit), ("sys.exit", sys.exit)):
    holder = lock(case)
    holder.acquire()
    assert not can_acquire(case)
    if (child := os.fork()) == 0:
        atexit.unregister(server.kill)
        exit_child(0)
    os.waitpid(child, 0)
    print(f"child calls {case}: second client acquires: {can_acquire(case)}; parent: {holder.state.name}", flush=True)
PYTHON
) || { cat log; exit 1; }
expected='child calls os._exit: second client acquires: False; parent: ACQUIRED
child calls sys.exit: second client acquires: True; parent: ACQUIRED'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
