#!/usr/bin/env bash
# aioetcd3 1.13 (PyPI) on Python 3.8 and etcd 3.4.16 (conda-forge): a client with two watches delivers an event twice if
# `update_server_list` makes it reconnect twice. The client restores its watches by itself and reports no error.
#
# The client records the last revision of each watch under its watch ID. A reconnect restores the watches in reverse
# order, so they swap IDs, and the next reconnect resumes one watch from the other's revision. The script writes `first`
# before the reconnects and `last` after them. The control cases have one watch or one reconnect. Observed on
# 2027-01-01:
#
#     watches: 1; reconnects: 2; events of the first watch: first last
#     watches: 2; reconnects: 1; events of the first watch: first last
#     watches: 2; reconnects: 2; events of the first watch: first first last
#
# Needs Linux on amd64 and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.4.16 python=3.8.20 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aioetcd3==1.13 aiogrpc==1.8 grpcio==1.62.2 protobuf==3.20.3 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 120 env/bin/python - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time, urllib.request
from aioetcd3.client import client as connect

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["env/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

async def run(keys, reconnects):
    endpoint = f"127.0.0.1:{port}"
    client = connect(endpoint)
    async with contextlib.AsyncExitStack() as stack:
        watches = {key: await stack.enter_async_context(client.watch_scope(key)) for key in keys}
        values = {key: [] for key in keys}

        async def receive(key):
            values[key].append((await asyncio.wait_for(watches[key].__anext__(), 10)).value.decode())

        for key in reversed(keys):
            await client.put(key, "first")
            await receive(key)
        for _ in range(reconnects):
            client.update_server_list(endpoint)
            await asyncio.sleep(2)
        await client.put("a", "last")
        while "last" not in values["a"]:
            await receive("a")
        print(f"watches: {len(keys)}; reconnects: {reconnects}; events of the first watch:", *values["a"])
    await asyncio.sleep(3)  # The client closes its watch stream after two idle seconds.

async def main():
    await run(["a"], 2)
    await run(["a", "b"], 1)
    await run(["a", "b"], 2)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='watches: 1; reconnects: 2; events of the first watch: first last
watches: 2; reconnects: 1; events of the first watch: first last
watches: 2; reconnects: 2; events of the first watch: first first last'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
