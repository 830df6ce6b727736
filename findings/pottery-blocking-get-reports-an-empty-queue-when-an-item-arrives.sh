#!/usr/bin/env bash
# pottery 3.0.1 (PyPI) on Redis 8.8.0: a consumer that waits in `RedisSimpleQueue.get()` receives `QueueEmptyError` at
# the moment when a producer adds an item. The item stays in the queue. According to its documentation, `get()` without
# a timeout waits until it can return an item.
#
# The consumer watches the key before its blocking read, so the write that ends the wait also aborts its transaction.
# The retry loop treats a missing timeout as a timeout of zero. Observed on 2026-12-30:
#
#     get() after put(): first
#     get() before put(): QueueEmptyError; items in the queue: 1
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pottery==3.0.1 redis==8.2.1 mmh3==5.3.2 typing-extensions==4.16.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from concurrent.futures import ThreadPoolExecutor
from pottery import RedisSimpleQueue
from redis import Redis

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
atexit.register(subprocess.Popen(["env/bin/redis-server", "--bind", "127.0.0.1", "--port", str(port)], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-p", str(port), "ping"], stdout=2).returncode:
    time.sleep(0.2)

producer, consumer = (RedisSimpleQueue(redis=Redis("127.0.0.1", port, socket_timeout=300), key="jobs")
                      for _ in range(2))
producer.put("first")
print("get() after put():", consumer.get())
result = ThreadPoolExecutor().submit(consumer.get)
while not producer.redis.info("clients")["blocked_clients"]:
    time.sleep(0.05)
assert not result.done()
producer.put("second")
print(f"get() before put(): {type(result.exception()).__name__}; items in the queue: {producer.qsize()}")
PYTHON
) || { cat log; exit 1; }
expected='get() after put(): first
get() before put(): QueueEmptyError; items in the queue: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
