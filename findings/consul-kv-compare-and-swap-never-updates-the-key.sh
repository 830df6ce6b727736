#!/usr/bin/env bash
# consul-kv 0.7.4 (PyPI) on Consul 1.7.3 (conda-forge): `put` with the index that `get_cas` has just returned does not
# change the key, and reports no error. `get_cas` is documented as the way to guard an update against other clients.
#
# When the request has a `cas` parameter, the library appends a slash to the key. Consul compares the index with that of
# `counter/`, which does not exist, and returns false. The library discards the reply. In the control case,
# python-consul sends the same index. Observed on 2026-12-30:
#
#     consul-kv: put with a current index returns None; the value is 1
#     python-consul: put with the same index returns True; the value is 2
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/server" --channel conda-forge consul=1.7.3 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    consul-kv==0.7.4 python-consul==1.1.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
import consul
from consul_kv import Connection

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

store = Connection(endpoint=f"http://127.0.0.1:{ports['http']}/v1/", timeout=60)
store.put("counter", "1")
_, index = store.get_cas("counter")["counter"]
print(f"consul-kv: put with a current index returns {store.put('counter', '2', cas=index)}; the value is {store.get('counter')['counter']}")
print(f"python-consul: put with the same index returns {client.kv.put('counter', '2', cas=index)}; the value is {store.get('counter')['counter']}")
PYTHON
) || { cat log; exit 1; }
expected='consul-kv: put with a current index returns None; the value is 1
python-consul: put with the same index returns True; the value is 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
