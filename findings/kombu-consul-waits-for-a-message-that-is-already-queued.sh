#!/usr/bin/env bash
# Kombu 5.7.0 (PyPI) with its Consul transport, on Consul 1.7.3 (conda-forge): a non-blocking `Queue.get` takes ten
# seconds to return a message that is already in the queue, if the channel has just read a queue that was written later.
#
# Every read is a Consul blocking query, and the channel keeps a single query index for all its queues. The index of one
# queue is ahead of the last change to the other, so Consul waits for a further change until the query times out. In the
# control case, the queues are read in the order in which they were written. Observed on 2026-12-30:
#
#     written a, b; read a, b: the second get returns message for b, and takes 10 seconds or more: False
#     written c, d; read d, c: the second get returns message for c, and takes 10 seconds or more: True
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/server" --channel conda-forge consul=1.7.3 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    kombu==5.7.0 python-consul2==0.1.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
import consul
from kombu import Connection, Queue

with contextlib.ExitStack() as stack:
    ports = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
             for name in ["http", "server", "serf_lan"]}
with open("agent.json", "w") as file:
    json.dump({"ports": {**ports, "dns": -1, "grpc": -1, "serf_wan": -1}, "disable_update_check": True}, file)
agent = ["server/bin/consul", "agent", "-dev", "-bind=127.0.0.1", "-node=test", "-config-file=agent.json"]
atexit.register(subprocess.Popen(agent, stdout=2).kill)
client = consul.Consul("127.0.0.1", ports["http"])
while True:
    with contextlib.suppress(OSError, consul.ConsulException):
        client.session.destroy(client.session.create())
        break
    time.sleep(0.2)

for written, read in [("ab", "ab"), ("cd", "dc")]:
    with Connection(f"consul://127.0.0.1:{ports['http']}") as producer:
        for name in written:
            producer.Producer().publish(f"message for {name}", routing_key=name)
    with Connection(f"consul://127.0.0.1:{ports['http']}") as consumer:
        first, second = (Queue(name).bind(consumer.default_channel) for name in read)
        assert first.get(no_ack=True)
        start = time.monotonic()
        message = second.get(no_ack=True)
        print(f"written {', '.join(written)}; read {', '.join(read)}: the second get returns {message.payload}, "
              f"and takes 10 seconds or more: {time.monotonic() - start >= 10}")
PYTHON
) || { cat log; exit 1; }
expected='written a, b; read a, b: the second get returns message for b, and takes 10 seconds or more: False
written c, d; read d, c: the second get returns message for c, and takes 10 seconds or more: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
