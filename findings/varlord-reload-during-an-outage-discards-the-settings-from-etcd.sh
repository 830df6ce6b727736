#!/usr/bin/env bash
# varlord 0.8.0 with etcd3 0.12.0 (PyPI) on Python 3.12 and etcd 3.4.16 (conda-forge): `ConfigStore.reload` during an
# outage replaces the settings from etcd with the model's defaults, and notifies subscribers as if the keys had changed.
# The settings stay wrong after etcd returns, although the store watches them.
#
# The store keeps its previous settings if a reload raises an error, but the etcd source turns every error into an empty
# result. The new watch then starts without a reload. The control store is not reloaded during the outage. The final put
# shows that both watches have recovered. Observed on 2027-01-01:
#
#     reload while etcd is up: control store: 50; reloaded store: 50; notifications: []
#     reload while etcd is down: control store: 50; reloaded store: 1; notifications: [(50, 1)]
#     20 s after the restart: control store: 50; reloaded store: 1; notifications: []
#     after a put of 60: control store: 60; reloaded store: 60; notifications: [(1, 60)]
#
# Needs Linux on amd64 and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.4.16 python=3.12.11 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    varlord==0.8.0 etcd3==0.12.0 grpcio==1.76.0 protobuf==3.20.3 six==1.17.0 tenacity==8.1.0 \
    typing_extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 180 env/bin/python - 2>log <<'PYTHON'
import atexit, contextlib, dataclasses, socket, subprocess, time, urllib.request
from varlord import Config, sources

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"

def start_etcd():
    server = subprocess.Popen(["env/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                               "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                               "--initial-cluster", f"default={peer_url}"], stdout=2)
    atexit.register(server.kill)
    while True:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
            return server
        time.sleep(0.2)

def put(key, value):
    subprocess.run(["env/bin/etcdctl", "--endpoints", url, "put", key, value], stdout=2, check=True)

@dataclasses.dataclass
class Settings:
    workers: int = 1

def report(label):
    print(f"{label}: control store: {control.workers}; reloaded store: {store.workers}; notifications: {changes}")
    changes.clear()

server = start_etcd()
put("/service/workers", "50")
control, store = (Config(model=Settings, sources=[sources.Etcd(port=port, prefix="/service/", watch=True)]).load_store()
                  for _ in range(2))
changes = []
store.subscribe(lambda _, diff: changes.append(diff.modified["workers"]))
time.sleep(3)
store.reload()
report("reload while etcd is up")
server.kill()
server.wait()
store.reload()
report("reload while etcd is down")
start_etcd()
time.sleep(20)  # Covers the reconnection backoff.
report("20 s after the restart")
put("/service/workers", "60")
time.sleep(5)
report("after a put of 60")
PYTHON
) || { cat log; exit 1; }
expected='reload while etcd is up: control store: 50; reloaded store: 50; notifications: []
reload while etcd is down: control store: 50; reloaded store: 1; notifications: [(50, 1)]
20 s after the restart: control store: 50; reloaded store: 1; notifications: []
after a put of 60: control store: 60; reloaded store: 60; notifications: [(1, 60)]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
