#!/usr/bin/env bash
# etcd3gw 2.8.0 and aetcd 1.0.0 (PyPI) on etcd 3.4.23 (Debian): if another client holds a lock, a `with` statement on
# that lock runs its body anyway, and raises no error. Both libraries document that the lock can be used as a context
# manager.
#
# Both discard the result of `acquire` when they enter the block. etcd3gw tries once, so any contention is enough. aetcd
# enters after its default timeout of ten seconds. The control case is a free lock. Observed on 2026-12-29:
#
#     etcd3gw 2.8.0: free lock: the body runs; it holds the lock: True
#     etcd3gw 2.8.0: taken lock: the body runs; it holds the lock: False
#     aetcd 1.0.0: free lock: the body runs; it holds the lock: True
#     aetcd 1.0.0: taken lock: the body runs; it holds the lock: False
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages etcd3gw==2.8.0 aetcd==1.0.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time
from importlib.metadata import version
import aetcd, etcd3gw

async def use_aetcd():
    async with aetcd.Client("127.0.0.1", port) as first, aetcd.Client("127.0.0.1", port) as second:
        holder = first.lock(b"taken", ttl=600)
        assert await holder.acquire()
        for name in ["free", "taken"]:
            async with second.lock(name.encode(), ttl=600) as lock:
                print(f"aetcd {version('aetcd')}: {name} lock: the body runs; it holds the lock: {await lock.is_acquired()}")
        assert await holder.is_acquired()

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["debian/usr/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
observer = etcd3gw.client("127.0.0.1", port, api_path="/v3/")
while True:
    with contextlib.suppress(etcd3gw.exceptions.Etcd3Exception):
        observer.get("ready")
        break
    time.sleep(0.2)
holder = observer.lock("taken", ttl=600)
assert holder.acquire()
for name in ["free", "taken"]:
    with etcd3gw.client("127.0.0.1", port).lock(name, ttl=600) as lock:
        print(f"etcd3gw {version('etcd3gw')}: {name} lock: the body runs; it holds the lock: {lock.is_acquired()}")
assert holder.is_acquired()
asyncio.run(use_aetcd())
PYTHON
) || { cat log; exit 1; }
expected='etcd3gw 2.8.0: free lock: the body runs; it holds the lock: True
etcd3gw 2.8.0: taken lock: the body runs; it holds the lock: False
aetcd 1.0.0: free lock: the body runs; it holds the lock: True
aetcd 1.0.0: taken lock: the body runs; it holds the lock: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
