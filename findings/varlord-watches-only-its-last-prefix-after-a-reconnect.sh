#!/usr/bin/env bash
# varlord 0.8.0 with etcd3 0.12.0 (PyPI) on Python 3.12 and etcd 3.4.16 (conda-forge): a store that watches two prefixes
# follows only the last one after etcd restarts. A change under the first prefix is not applied until a key under the
# last prefix changes too. The etcd source documents automatic reconnection.
#
# `ConfigStore` starts one thread per source, but the threads share the loop variable, so they all reconnect to the last
# source. The script changes a key under /shared/ and reads it from two stores. The control store lists the same sources
# in the opposite order. Observed on 2027-01-01:
#
#     put /shared/workers 1: workers with /shared/ first: 1; with /shared/ last: 1
#     etcd restarts
#     put /shared/workers 2: workers with /shared/ first: 1; with /shared/ last: 2
#     put /service/region east: workers with /shared/ first: 2; with /shared/ last: 2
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
    workers: int = 0
    region: str = "none"

def open_store(*prefixes):
    return Config(model=Settings, sources=[sources.Etcd(port=port, prefix=prefix, watch=True)
                                           for prefix in prefixes]).load_store()

def change(key, value):
    put(key, value)
    time.sleep(5)
    print(f"put {key} {value}: workers with /shared/ first: {first.workers}; with /shared/ last: {last.workers}")

server = start_etcd()
first, last = open_store("/shared/", "/service/"), open_store("/service/", "/shared/")
time.sleep(3)
change("/shared/workers", "1")
server.kill()
server.wait()
start_etcd()
print("etcd restarts")
time.sleep(20)  # Covers the reconnection backoff.
change("/shared/workers", "2")
change("/service/region", "east")
PYTHON
) || { cat log; exit 1; }
expected='put /shared/workers 1: workers with /shared/ first: 1; with /shared/ last: 1
etcd restarts
put /shared/workers 2: workers with /shared/ first: 1; with /shared/ last: 2
put /service/region east: workers with /shared/ first: 2; with /shared/ last: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
