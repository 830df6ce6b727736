#!/usr/bin/env bash
# consul-sdk 0.0.12 (PyPI) on Consul 1.7.3 (conda-forge): a `ConsulLock` with `ttl=3600` expires after seconds if its
# thread has just used an unrelated lock with `ttl=10`. Another thread then enters the same critical section.
#
# The library keeps one Consul session per thread and reuses it for as long as it exists, so `ttl` only takes effect for
# the lock that creates the session. The control case takes the same long lock in a thread that has had no earlier lock.
# Observed on 2026-12-31:
#
#     no earlier lock: TTL of the session: 3600s
#     after a short lock: TTL of the session: 10s
#     after a short lock: a second thread enters: True
#     no earlier lock: a second thread enters: False
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge consul=1.7.3 \
    >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    consul-sdk==0.0.12 requests==2.34.2 retrying==1.4.2 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
from concurrent.futures import ThreadPoolExecutor
import requests
from consul_sdk import ConsulClient, ConsulLock, UnableToAcquireLock

with contextlib.ExitStack() as stack:
    ports = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
             for name in ["http", "server", "serf_lan"]}
with open("agent.json", "w") as file:
    json.dump({"ports": {**ports, "dns": -1, "grpc": -1, "serf_wan": -1}, "disable_update_check": True}, file)
agent = ["env/bin/consul", "agent", "-dev", "-bind=127.0.0.1", "-node=test", "-config-file=agent.json"]
atexit.register(subprocess.Popen(agent, stdout=2).kill)
url = f"http://127.0.0.1:{ports['http']}"
client = ConsulClient(url)
while True:
    with contextlib.suppress(OSError, RuntimeError):
        client.create_session(10)
        break
    time.sleep(0.2)

def in_new_thread(function, *arguments):
    return ThreadPoolExecutor().submit(function, *arguments).result()

def enter(label, key):
    ConsulLock(client, key, ttl=3600).__enter__()
    session = requests.get(f"{url}/v1/session/info/{client.get_key(key)['Session']}").json()[0]
    print(f"{label}: TTL of the session: {session['TTL']}")

def can_enter(key, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(UnableToAcquireLock), ConsulLock(client, key):
            return True
        time.sleep(1)
    return False

in_new_thread(enter, "no earlier lock", "control")
with ConsulLock(client, "unrelated", ttl=10):
    pass
enter("after a short lock", "job")
print("after a short lock: a second thread enters:", in_new_thread(can_enter, "job", 180))
print("no earlier lock: a second thread enters:", in_new_thread(can_enter, "control", 5))
PYTHON
) || { cat log; exit 1; }
expected='no earlier lock: TTL of the session: 3600s
after a short lock: TTL of the session: 10s
after a short lock: a second thread enters: True
no earlier lock: a second thread enters: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
