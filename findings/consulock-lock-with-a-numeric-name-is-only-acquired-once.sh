#!/usr/bin/env bash
# consulock 0.4.3 (PyPI) on Consul 1.7.3 (conda-forge): once the lock `shard/7` has been used, nobody can acquire it
# again at the default priority, although it is free and has no waiters. `shard/a` and `shard/0` can be acquired
# repeatedly.
#
# A waiter lists the keys that start with the name of the lock, and reads the last component of each as the priority of
# another waiter. The list includes the lock's own key, which remains after a release. Observed on 2026-12-30:
#
#     shard/a after a release: locked: False; acquired again: True
#     shard/0 after a release: locked: False; acquired again: True
#     shard/7 after a release: locked: False; acquired again: False
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/server" --channel conda-forge consul=1.7.3 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    consulock==0.4.3 python-consul2==0.1.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
import consul
from consulock import ConsulLock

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

for name in ["shard/a", "shard/0", "shard/7"]:
    first, second = ConsulLock(name, client), ConsulLock(name, client)
    assert first.acquire(timeout=10) and first.release()
    print(f"{name} after a release: locked: {second.locked()}; acquired again: {second.acquire(timeout=10)}")
PYTHON
) || { cat log; exit 1; }
expected='shard/a after a release: locked: False; acquired again: True
shard/0 after a release: locked: False; acquired again: True
shard/7 after a release: locked: False; acquired again: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
