#!/usr/bin/env bash
# consul-lib 0.2.0 (PyPI) on Consul 1.7.3 (conda-forge): acquiring the semaphore `jobs` deletes unrelated keys such as
# `jobs-config/database`. The documentation says that the semaphore uses `prefix/.lock` and `prefix/session`.
#
# The cleanup of crashed holders lists the prefix without a trailing slash, and deletes every key that has no session
# and does not end in `.lock`. It also deletes the key of a crashed holder of the semaphore `jobs-eu`. That semaphore
# can then no longer detect the crash, and the slot stays taken. `mail-eu` is the control case. Observed on 2026-12-30:
#
#     after acquiring jobs: mail-config/database exists: True
#     after acquiring jobs: jobs-config/database exists: False
#     after acquiring jobs: mail-eu reuses the slot of its crashed holder: True
#     after acquiring jobs: jobs-eu reuses the slot of its crashed holder: False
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
import consul
from consul_lib.semaphore import Semaphore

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

def semaphore(prefix):
    return Semaphore(client, prefix, 1, is_daemon=True)

settings, siblings = ["mail-config/database", "jobs-config/database"], ["mail-eu", "jobs-eu"]
for key in settings:
    assert client.kv.put(key, "orders")
for prefix in siblings:
    holder = semaphore(prefix)
    assert holder.acquire()
    # Consul invalidates the session in the same way when the TTL of a crashed holder ends.
    holder.session_renewer.finish()
    assert client.session.destroy(holder.session)
assert semaphore("jobs").acquire()
for key in settings:
    print(f"after acquiring jobs: {key} exists: {client.kv.get(key)[1] is not None}")
for prefix in siblings:
    print(f"after acquiring jobs: {prefix} reuses the slot of its crashed holder:",
          semaphore(prefix).acquire(blocking=False))
PYTHON
) || { cat log; exit 1; }
expected='after acquiring jobs: mail-config/database exists: True
after acquiring jobs: jobs-config/database exists: False
after acquiring jobs: mail-eu reuses the slot of its crashed holder: True
after acquiring jobs: jobs-eu reuses the slot of its crashed holder: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
