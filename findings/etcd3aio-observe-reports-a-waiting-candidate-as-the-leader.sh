#!/usr/bin/env bash
# etcd3aio 0.3.0 (PyPI) on etcd 3.4.23 (Debian): `Election.observe` reports a candidate as soon as it starts to wait,
# while another candidate is still the leader, and reports nothing when the leadership passes on. The method is
# documented to yield whenever a new leader is elected. An observer therefore ends up with the last candidate to join as
# its leader.
#
# The method yields every write under the election's prefix and drops every deletion. A candidate writes its key when it
# joins, and becomes the leader when its predecessor's key is deleted. etcd delivers events in order, so the last line
# shows that no event of the handover was still on its way. Observed on 2026-12-30:
#
#     a joins: leader() says a; observe() yields a
#     b joins: leader() says a; observe() yields b
#     c joins: leader() says a; observe() yields c
#     a resigns: leader() says b
#     d joins: leader() says b; observe() yields d
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    etcd3aio==0.3.0 grpcio==1.86.1 protobuf==7.37.1
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time, urllib.request
from etcd3aio import Etcd3Client

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["debian/usr/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

async def main():
    async with Etcd3Client([f"127.0.0.1:{port}"]) as client:
        view, observed, resign, campaigns = client.election("demo"), asyncio.Queue(), asyncio.Event(), {}

        async def observe():
            async for response in view.observe():
                observed.put_nowait(" ".join(event.kv.value.decode() for event in response.events))

        async def campaign(name):
            async with client.election("demo", value=name.encode(), ttl=600):
                await (resign if name == "a" else asyncio.Event()).wait()

        async def leader():
            return (await view.leader()).kvs[0].value.decode()

        async def join(name):
            campaigns[name] = asyncio.create_task(campaign(name))
            value = await observed.get()
            print(f"{name} joins: leader() says {await leader()}; observe() yields {value}")

        observer = asyncio.create_task(observe())
        # The library does not signal that the watch is registered, but etcd's metrics do.
        while b"\netcd_debugging_mvcc_watcher_total 1\n" not in urllib.request.urlopen(f"{url}/metrics").read():
            await asyncio.sleep(0.2)
        for name in "abc":
            await join(name)
        resign.set()
        await campaigns["a"]
        print(f"a resigns: leader() says {await leader()}")
        await join("d")
        for task in [observer, *campaigns.values()]:
            task.cancel()
        await asyncio.gather(observer, *campaigns.values(), return_exceptions=True)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='a joins: leader() says a; observe() yields a
b joins: leader() says a; observe() yields b
c joins: leader() says a; observe() yields c
a resigns: leader() says b
d joins: leader() says b; observe() yields d'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
