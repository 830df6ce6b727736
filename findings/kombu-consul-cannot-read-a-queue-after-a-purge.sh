#!/usr/bin/env bash
# Kombu 5.7.0 (PyPI) with its Consul transport, on Consul 1.7.3 (conda-forge): after a channel has purged a queue that
# it has read before, every further read of that queue on the channel raises an error. A purge is only expected to
# remove the messages. A new connection reads the queue normally.
#
# The purge destroys the Consul session that the channel uses to lock the queue, but the channel keeps the session's ID.
# Each later read tries to renew that session, and does not create another when the renewal fails. Observed on
# 2026-12-30:
#
#     before the purge: get returns first
#     after the purge, attempt 1: get raises NotFound
#     after the purge, attempt 2: get raises NotFound
#     on a new connection: get returns second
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

def get(connection):
    try:
        return f"get returns {Queue('jobs').bind(connection.default_channel).get(no_ack=True).payload}"
    except consul.ConsulException as error:
        return f"get raises {type(error).__name__}"

broker = f"consul://127.0.0.1:{ports['http']}"
with Connection(broker) as connection:
    connection.Producer().publish("first", routing_key="jobs")
    print(f"before the purge: {get(connection)}")
    connection.default_channel.queue_purge("jobs")
    connection.Producer().publish("second", routing_key="jobs")
    for attempt in (1, 2):
        print(f"after the purge, attempt {attempt}: {get(connection)}")
with Connection(broker) as connection:
    print(f"on a new connection: {get(connection)}")
PYTHON
) || { cat log; exit 1; }
expected='before the purge: get returns first
after the purge, attempt 1: get raises NotFound
after the purge, attempt 2: get raises NotFound
on a new connection: get returns second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
