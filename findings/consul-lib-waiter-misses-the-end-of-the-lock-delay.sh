#!/usr/bin/env bash
# consul-lib 0.2.0 (PyPI) on Consul 1.7.3 (conda-forge): after the holder's session ends, a blocking `Lock.acquire` does
# not take the lock when it becomes available. With `wait="45s"` it returns False, although the lock has been free for
# about 30 seconds. A caller that polls with `blocking=False` takes over sooner than one that blocks.
#
# Consul refuses to grant a lock for 15 seconds after it invalidates the holder's session (the lock delay). The waiter
# tries once during that time and then waits for the key to change, but the end of the delay does not change the key.
# Both locks in this script belong to the same session. Observed on 2026-12-30:
#
#     the polling caller has its lock; the blocking caller is still waiting: True
#     the blocking acquire returns: False
#     an immediate non-blocking acquire returns: True
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/server" --channel conda-forge consul=1.7.3 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    consul-lib==0.2.0 python-consul==1.1.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
from concurrent.futures import ThreadPoolExecutor
import consul
from consul_lib.lock import Lock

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

holder = Lock(client, "blocked")
assert holder.acquire(is_daemon=True)
assert Lock(client, "polled", session=holder.session).acquire()
waiter = Lock(consul.Consul("127.0.0.1", ports["http"]), "blocked")
result = ThreadPoolExecutor().submit(waiter.acquire, wait="45s", is_daemon=True)
while waiter.session is None and not result.done():
    time.sleep(0.1)
# Consul invalidates the session in the same way when the TTL of a crashed holder ends.
holder.session_renewer.finish()
assert client.session.destroy(holder.session)
poller = Lock(client, "polled")
while not poller.acquire(blocking=False, is_daemon=True):
    time.sleep(0.2)
print(f"the polling caller has its lock; the blocking caller is still waiting: {not result.done()}")
print(f"the blocking acquire returns: {result.result()}")
print(f"an immediate non-blocking acquire returns: {waiter.acquire(blocking=False)}")
PYTHON
) || { cat log; exit 1; }
expected='the polling caller has its lock; the blocking caller is still waiting: True
the blocking acquire returns: False
an immediate non-blocking acquire returns: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
