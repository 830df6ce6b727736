#!/usr/bin/env bash
# aetcd 1.0.0 (PyPI) on etcd 3.4.16 (conda-forge): if the creation of a watch times out, the next watch of that client
# can receive the events of the first watch's key. The second `watch` call reports no error.
#
# The client assigns each confirmation from the server to the request that is pending at that moment, even if it
# confirms an earlier request. The script pauses the server until the watch on `old` has timed out and the watch on
# `new` is pending. It then writes `old` and `new`, in that order. In the control case the server resumes before the
# second call. Observed on 2027-01-01:
#
#     server resumes before the second call: the watch on new reports the key new
#     server resumes during the second call: the watch on new reports the key old
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.4.16 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aetcd==1.0.0 grpcio==1.86.1 protobuf==6.33.0 typing_extensions==4.16.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 120 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, signal, socket, subprocess, time, urllib.request
import aetcd

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
server = subprocess.Popen(["env/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                           "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                           "--initial-cluster", f"default={peer_url}"], stdout=2)
atexit.register(server.kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

async def run(order):
    async with aetcd.Client("127.0.0.1", port, timeout=4) as client:
        await client.watch(b"unrelated")  # Opens the stream that all watches share.
        server.send_signal(signal.SIGSTOP)
        await asyncio.sleep(0.5)
        with contextlib.suppress(aetcd.WatchTimeoutError):
            await client.watch(b"old")
            raise AssertionError("the first watch did not time out")
        asyncio.get_running_loop().call_later(0.5, server.send_signal, signal.SIGCONT)
        if order == "before":
            await asyncio.sleep(3)
        watch = await client.watch(b"new")
        for key in (b"old", b"new"):
            await client.put(key, b"value")
        event = await asyncio.wait_for(anext(aiter(watch)), 10)
        print(f"server resumes {order} the second call: the watch on new reports the key {event.kv.key.decode()}")

async def main():
    for order in ("before", "during"):
        await run(order)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='server resumes before the second call: the watch on new reports the key new
server resumes during the second call: the watch on new reports the key old'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
