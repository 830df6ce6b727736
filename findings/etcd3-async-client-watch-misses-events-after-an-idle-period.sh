#!/usr/bin/env bash
# etcd3-async-client 0.3.1 (PyPI) on etcd 3.4.16 (conda-forge): a watch that starts after the client's token has expired
# delivers no events and raises no error. The client documents automatic reauthentication, and `put` does recover.
#
# `watch_prefix` renews the token only after a gRPC error. etcd instead rejects the watch with a regular response that
# has `canceled` set, and the client ignores that field. The script reduces the token's TTL from 300 to 5 seconds. In
# one control case, a read renews the token before the watch starts. Observed on 2027-01-01:
#
#     new client: the put succeeds; the watch delivers the event
#     idle client that reads first: the put succeeds; the watch delivers the event
#     idle client: the put succeeds; the watch reports nothing in 15 seconds
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.4.16 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    etcd3-async-client==0.3.1 grpcio==1.86.1 protobuf==7.37.1 googleapis-common-protos==1.76.0 \
    typing_extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 180 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, secrets, socket, subprocess, time, urllib.request
from etcd_client.async_client import EtcdAsyncClient, EtcdConfig

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["env/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}", "--auth-token-ttl=5"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)
password = secrets.token_hex()
for command in [f"user add root:{password}", "auth enable"]:
    subprocess.run(["env/bin/etcdctl", "--endpoints", url, *command.split()], stdout=2, check=True)

async def run(label, idle, read_first=False):
    async with EtcdAsyncClient(EtcdConfig(f"127.0.0.1:{port}", "root", password, insecure=True)) as client:
        await asyncio.sleep(idle)
        if read_first:
            await client.get("config/key")
        event = asyncio.ensure_future(anext(client.watch_prefix("config/", backoff_seconds=0.1)))
        await asyncio.sleep(3)
        await client.put("config/key", label)
        try:
            assert (await asyncio.wait_for(event, 15)).kv.value == label.encode()
            result = "delivers the event"
        except TimeoutError:
            result = "reports nothing in 15 seconds"
        print(f"{label}: the put succeeds; the watch {result}")

async def main():
    await run("new client", idle=0)
    await run("idle client that reads first", idle=10, read_first=True)
    await run("idle client", idle=10)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='new client: the put succeeds; the watch delivers the event
idle client that reads first: the put succeeds; the watch delivers the event
idle client: the put succeeds; the watch reports nothing in 15 seconds'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
