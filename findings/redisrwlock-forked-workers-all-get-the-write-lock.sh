#!/usr/bin/env bash
# redisrwlock 0.1.2 (PyPI) on Redis 8.8.0: forked worker processes hold the exclusive write lock at the same time, even
# though each creates its own connection and client after the fork.
#
# The owner of a lock is a node name and a process id, and locks are reentrant for their owner. The default process id
# is a default argument, which is evaluated when the parent imports the module. No worker exits before all have tried.
# Observed on 2026-12-30:
#
#     explicit pid: 1 of 3 workers hold the write lock
#     default pid: 3 of 3 workers hold the write lock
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
import atexit, multiprocessing, os, subprocess, time
import redis
from redisrwlock import Rwlock, RwlockClient

path = os.path.abspath("redis.sock")
atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", path], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", path, "ping"], stdout=2).returncode:
    time.sleep(0.2)

def worker(name, explicit):
    options = {"pid": str(os.getpid())} if explicit else {}
    client = RwlockClient(redis.StrictRedis(unix_socket_path=path), **options)
    results.put(client.lock(name, Rwlock.WRITE).status == Rwlock.OK)
    done.wait()

fork = multiprocessing.get_context("fork")
for name, explicit in [("explicit pid", True), ("default pid", False)]:
    results, done = fork.Queue(), fork.Event()
    workers = [fork.Process(target=worker, args=(name, explicit), daemon=True) for _ in range(3)]
    for process in workers:
        process.start()
    print(f"{name}: {sum(results.get() for _ in workers)} of 3 workers hold the write lock", flush=True)
    done.set()
    for process in workers:
        process.join()
PYTHON
) || { cat log; exit 1; }
expected='explicit pid: 1 of 3 workers hold the write lock
default pid: 3 of 3 workers hold the write lock'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
