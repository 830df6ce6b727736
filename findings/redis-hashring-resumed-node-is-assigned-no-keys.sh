#!/usr/bin/env bash
# redis-hashring 0.7.0 (PyPI) on Redis 8.8.0 (conda-forge): a node that was paused for longer than the node timeout of
# 60 s resumes its heartbeats, but owns no keys, and its peer does not count it. That is still so 75 s later, after the
# periodic cleanup.
#
# A third node leaves at the end of the pause, so both remaining nodes reread the ring and omit the expired node. The
# resumed node does so before its first heartbeat. Nodes reread the ring only when they are notified, and a heartbeat
# only sends a notification if it adds an entry to Redis. The expired entries remain until the cleanup, which runs every
# 120 s, so the return of the node is not announced. In the control case a cleanup runs before the node resumes.
# Observed on 2026-12-31:
#
#     cleanup during the pause: True; the survivor counts 2 node(s); the resumed node owns keys: True
#     cleanup during the pause: False; the survivor counts 1 node(s); the resumed node owns keys: False
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-hashring==0.7.0 redis==8.2.1 xxhash==4.1.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, signal, subprocess, sys, time
from concurrent.futures import ThreadPoolExecutor
from redis import Redis
from redis_hashring import RingNode

atexit.register(subprocess.Popen(["env/bin/redis-server", "--port", "0", "--unixsocket", "socket"], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-s", "socket", "ping"], stdout=2).returncode:
    time.sleep(0.1)

WORKER = """
import sys, redis, redis_hashring
node = redis_hashring.RingNode(redis.Redis(unix_socket_path="socket"), sys.argv[1])
node.start()
print("started", flush=True)
input()
print(*[key for key in range(1000) if node.contains(str(key))])
"""

def run(cleanup):
    ring, client = f"ring-{cleanup}", Redis(unix_socket_path="socket")
    with RingNode(client, ring) as survivor:
        with RingNode(client, ring):
            worker = subprocess.Popen([sys.executable, "-c", WORKER, ring], text=True,
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            atexit.register(worker.kill)
            assert worker.stdout.readline() == "started\n"
            time.sleep(3)
            worker.send_signal(signal.SIGSTOP)
            time.sleep(62)
        if cleanup:
            survivor.cleanup()
        time.sleep(3)
        worker.send_signal(signal.SIGCONT)
        time.sleep(75)
        assert client.zcount(ring, time.time() - 20, "inf") == 32, "both nodes must be sending heartbeats"
        keys = worker.communicate("\n")[0].split()
        return (f"cleanup during the pause: {cleanup}; the survivor counts {survivor.get_node_count()} node(s); "
                f"the resumed node owns keys: {bool(keys)}")

print(*ThreadPoolExecutor().map(run, [True, False]), sep="\n")
PYTHON
) || { cat log; exit 1; }
expected='cleanup during the pause: True; the survivor counts 2 node(s); the resumed node owns keys: True
cleanup during the pause: False; the survivor counts 1 node(s); the resumed node owns keys: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
