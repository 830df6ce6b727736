#!/usr/bin/env bash
# redis-stream-queue 0.1.3 (PyPI) on Redis 8.8.0 (conda-forge): while one consumer runs the last permitted attempt of a
# message, another consumer passes that message to the dead-letter handler. The attempt then succeeds, so a replay of
# the dead letters would repeat completed work.
#
# Every poll dead-letters the pending entries of the whole group that have reached `max_deliveries`, regardless of their
# idle time. Here the first two attempts fail, and consumer b polls during the third. The control case allows a fourth
# attempt. Observed on 2026-12-31:
#
#     max_deliveries 4: failed, failed, succeeded
#     max_deliveries 3: failed, failed, dead-lettered, succeeded
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    redis-server=8.8.0 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    redis-stream-queue==0.1.3 redis==8.2.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, socket, subprocess, time
from redis_stream_queue import ConsumerConfig, StreamClient, StreamConsumer, StreamProducer

with socket.create_server(("127.0.0.1", 0)) as listener:
    port = str(listener.getsockname()[1])
atexit.register(subprocess.Popen(["env/bin/redis-server", "--bind", "127.0.0.1", "--port", port], stdout=2).kill)
while subprocess.run(["env/bin/redis-cli", "-p", port, "ping"], stdout=2).returncode:
    time.sleep(0.1)

async def run(limit):
    client, stream, events = StreamClient("127.0.0.1", int(port)), f"jobs{limit}", []

    async def handle(messages):
        if len(events) < 2:
            events.append("failed")
            return []
        await b.run_once()
        events.append("succeeded")
        return [message.id for message in messages]

    async def dead_letter(message, reason):
        events.append("dead-lettered")

    def consumer(name):
        config = ConsumerConfig("workers", name, block_ms=10, min_idle_claim_ms=2000, max_deliveries=limit)
        return StreamConsumer(client, stream, config, handle, dead_letter)

    a, b = consumer("a"), consumer("b")
    await StreamProducer(client, stream).push({"job": "report"})
    for _ in range(3):
        await a.run_once()
        await asyncio.sleep(2.1)
    print(f"max_deliveries {limit}:", ", ".join(events))
    await client.close()

for limit in (4, 3):
    asyncio.run(run(limit))
PYTHON
) || { cat log; exit 1; }
expected='max_deliveries 4: failed, failed, succeeded
max_deliveries 3: failed, failed, dead-lettered, succeeded'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
