#!/usr/bin/env bash
# python-etcd3-async 0.1.6 (PyPI) on Python 3.12 and etcd 3.4.16 (conda-forge): iterating over `AsyncLock.refresh`, as
# its documentation suggests, renews a 60-second lease over 100 times per second. The library documents periodic
# renewals on one long-lived stream.
#
# `refresh_lease` sends one request per stream and expects etcd to keep responding as the TTL runs low. etcd responds
# once and ends the stream, and the client opens the next one immediately. The script reads etcd's own counters before
# and after 3 seconds of renewals. The control case uses `auto_refresh`, which has a timer. Observed on 2027-01-01:
#
#     auto_refresh: renewals: 1; streams: 1
#     refresh: renewals: over 300; streams: over 300
#
# Needs Linux on amd64 and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.4.16 python=3.12.11 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    python-etcd3-async==0.1.6 grpcio==1.76.0 protobuf==6.31.1 prometheus-client==0.24.1 \
    typing_extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 180 env/bin/python - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time, urllib.request
import etcd3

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

def read_counters():
    with urllib.request.urlopen(f"{url}/metrics") as response:
        lines = response.read().decode().splitlines()
    return [next(int(line.split()[-1]) for line in lines if line.startswith(name)) for name in
            ["etcd_debugging_lease_renewed_total", 'grpc_server_started_total{grpc_method="LeaseKeepAlive"']]

@contextlib.contextmanager
def measure(label):
    before = read_counters()
    yield
    counts = [new - old for old, new in zip(before, read_counters())]
    renewals, streams = ("over 300" if count > 300 else count for count in counts)
    print(f"{label}: renewals: {renewals}; streams: {streams}")

async def main():
    async with await etcd3.async_client(host="127.0.0.1", port=port) as client:
        lock = await client.lock("job", ttl=60)
        assert await lock.acquire()
        with measure("auto_refresh"):
            async with lock.auto_refresh():
                await asyncio.sleep(3)
        with measure("refresh"):
            deadline = time.monotonic() + 3
            async for response in lock.refresh():
                assert response.TTL == 60
                if time.monotonic() > deadline:
                    break

start_etcd()
asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='auto_refresh: renewals: 1; streams: 1
refresh: renewals: over 300; streams: over 300'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
