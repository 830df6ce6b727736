#!/usr/bin/env bash
# consullock 4.2.0 (PyPI) on Consul 1.7.3 (conda-forge): if a holder's session expires inside its `with` block, leaving
# the block releases the lock of the next holder. A third client then acquires the lock while the second, whose session
# has no TTL, has not released it. One slow holder thus breaks the mutual exclusion between two other clients.
#
# The object that `acquire` returns knows its session ID, but its `__exit__` releases by key. That reads the current
# holder's session from the key, and destroys that session. Observed on 2026-12-30:
#
#     the first holder has expired and the second has the lock; a third client acquires: False
#     the first holder leaves its block; the session of the second exists: False; a third client acquires: True
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/server" --channel conda-forge consul=1.7.3 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    python-consul==1.1.0 hgijson==3.1.0 munch==4.0.0 timeout-decorator==0.5.0
# Only the command-line tool imports the remaining dependency, demjson.
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --upgrade --target packages consullock==4.2.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
import consul
from consullock.managers import ConsulLockManager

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

first = ConsulLockManager(consul_client=client, session_ttl_in_seconds=10)
second, third = (ConsulLockManager(consul_client=client) for _ in range(2))

def third_acquires():
    return third.acquire("demo", blocking=False) is not None

with first.acquire("demo"):
    # This call returns when the first holder's session has expired.
    successor = second.acquire("demo")
    print(f"the first holder has expired and the second has the lock; a third client acquires: {third_acquires()}")
exists = client.session.info(successor.session_id)[1] is not None
print(f"the first holder leaves its block; the session of the second exists: {exists}; a third client acquires: {third_acquires()}")
PYTHON
) || { cat log; exit 1; }
expected='the first holder has expired and the second has the lock; a third client acquires: False
the first holder leaves its block; the session of the second exists: False; a third client acquires: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
