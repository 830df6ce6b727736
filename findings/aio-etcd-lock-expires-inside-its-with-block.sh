#!/usr/bin/env bash
# aio-etcd 0.4.6.1 (PyPI) on etcd 3.4.16 (conda-forge): a lock taken with `async with` expires while the block is still
# running, and another client acquires it. The README presents the context manager as a way to hold the lock.
#
# `__aenter__` passes `lock_ttl=0`, and etcd's v2 API treats a TTL of zero as expiring at once rather than as unlimited.
# Nothing removes that TTL afterwards. The control case calls `acquire(lock_ttl=None)` directly. Observed on 2026-12-31:
#
#     acquire(lock_ttl=None): after 5 s, is_acquired: True; another client acquires: False
#     async with: after 5 s, is_acquired: False; another client acquires: True
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge etcd=3.4.16 \
    >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    aio-etcd==0.4.6.1 python-etcd==0.4.5 aiohttp==3.14.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time, urllib.request
import aio_etcd
from aio_etcd.lock import Lock

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
url = f"http://127.0.0.1:{port}"
etcd = subprocess.Popen(["env/bin/etcd", "--enable-v2", f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                         "--listen-peer-urls=http://127.0.0.1:0"], stdout=2)
atexit.register(lambda: (etcd.kill(), etcd.wait()))
while True:
    with contextlib.suppress(OSError):
        urllib.request.urlopen(f"{url}/v2/keys/?quorum=true")
        break
    time.sleep(0.2)

async def main():
    first, second = (aio_etcd.Client(host="127.0.0.1", port=port, allow_reconnect=False) for _ in range(2))

    async def report(label, lock):
        await asyncio.sleep(5)
        print(f"{label}: after 5 s, is_acquired: {await lock.is_acquired()};",
              "another client acquires:", await Lock(second, lock.name).acquire(blocking=False))

    lock = Lock(first, "control")
    assert await lock.acquire(lock_ttl=None)
    await report("acquire(lock_ttl=None)", lock)
    # On a busy machine the key can expire before `__aenter__` has read it back, which raises an error.
    for attempt in range(20):
        with contextlib.suppress(aio_etcd.EtcdLockExpired):
            async with Lock(first, f"job-{attempt}") as lock:
                await report("async with", lock)
            break

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='acquire(lock_ttl=None): after 5 s, is_acquired: True; another client acquires: False
async with: after 5 s, is_acquired: False; another client acquires: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
