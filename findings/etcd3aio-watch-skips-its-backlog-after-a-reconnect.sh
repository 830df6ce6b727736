#!/usr/bin/env bash
# etcd3aio 0.3.0 (PyPI) on etcd 3.4.23 (Debian): a watch with a `start_revision` in the past skips the events up to the
# present, without an error, if the connection breaks before they arrive. The watch reconnects by itself and delivers
# later events, so the caller cannot see that it has missed any. Nothing has been compacted.
#
# The watch resumes after the revision in the header of the last response. The first response only confirms that the
# watch was created, and its header has the current revision of the store. In this script, a proxy forwards that
# response and then closes the connection. Observed on 2026-12-30:
#
#     connection kept: the watch yields old-1 old-2 old-3 new
#     connection closed: the watch yields new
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

HTTP2_DATA = 0

async def run(writer, fate):
    created, interrupt = asyncio.Event(), fate == "closed"

    async def copy(source, target):
        while data := await source.read(4096):
            target.write(data)
        target.close()

    async def relay(near_reader, near_writer):
        nonlocal interrupt
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
        requests = asyncio.create_task(copy(near_reader, far_writer))
        with contextlib.suppress(EOFError, OSError):
            while True:
                header = await far_reader.readexactly(9)
                near_writer.write(header + await far_reader.readexactly(int.from_bytes(header[:3], "big")))
                if interrupt and header[3] == HTTP2_DATA:
                    interrupt = False
                    await created.wait()
                    break
        requests.cancel()
        near_writer.close()
        far_writer.close()

    revisions = [(await writer.kv.put(fate, f"old-{number}")).header.revision for number in (1, 2, 3)]
    proxy, values = await asyncio.start_server(relay, "127.0.0.1", 0), []
    async with Etcd3Client([f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}"]) as client:
        async with contextlib.aclosing(client.watch.watch(fate, start_revision=revisions[0])) as responses:
            async for response in responses:
                if not created.is_set():
                    assert response.created
                    created.set()
                    await writer.kv.put(fate, "new")
                values += [event.kv.value.decode() for event in response.events]
                if "new" in values:
                    break
    proxy.close()
    print(f"connection {fate}: the watch yields {' '.join(values)}")

async def main():
    async with Etcd3Client([f"127.0.0.1:{port}"]) as writer:
        for fate in "kept", "closed":
            await run(writer, fate)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='connection kept: the watch yields old-1 old-2 old-3 new
connection closed: the watch yields new'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
