#!/usr/bin/env bash
# python-etcd3-async 0.1.6 (PyPI) on Python 3.12 and etcd 3.4.16 (conda-forge): a client cannot wait for a lock whose
# holder acquired it before the compacted revision. With periodic compaction, this affects any lock that is held for
# long enough, such as a leader's.
#
# `AsyncLock.acquire` starts its watch just after the revision that wrote the lock's key, instead of at the revision of
# its own read. The script writes an unrelated key three times and compacts before the waiter starts. The holder
# releases the lock 3 seconds later. The control case omits the compaction. Observed on 2027-01-01:
#
#     no compaction: acquire waits for the release: True; returns True
#     compaction: acquire waits for the release: False; raises RevisionCompactedError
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
atexit.register(subprocess.Popen(["env/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

async def run(label):
    first, second = [await etcd3.async_client(host="127.0.0.1", port=port) for _ in range(2)]
    async with first, second:
        holder, waiter = await first.lock(label), await second.lock(label)
        assert await holder.acquire()
        for _ in range(3):
            await first.put("unrelated", "value")
        if label == "compaction":
            _, metadata = await first.get("unrelated")
            await first.compact(metadata.mod_revision)
        attempt = asyncio.create_task(waiter.acquire(timeout=30))
        await asyncio.sleep(3)
        waits = not attempt.done()
        assert await holder.release() == "released"
        try:
            result = f"returns {await attempt}"
        except Exception as error:
            result = f"raises {type(error).__name__}"
        print(f"{label}: acquire waits for the release: {waits}; {result}")

async def main():
    await run("no compaction")
    await run("compaction")

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='no compaction: acquire waits for the release: True; returns True
compaction: acquire waits for the release: False; raises RevisionCompactedError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
