#!/usr/bin/env bash
# etcd-client-py 0.5.1 (PyPI) on etcd 3.4.23 (Debian): if two tasks share the object that `with_lock` returns, and the
# second task times out while it waits, the first task cannot release the lock. The end of its block raises a
# `LockError`, and the lock stays in etcd until its lease expires. Sharing one lock object is the normal use of
# `asyncio.Lock`, and the README does not warn against it. A failed attempt should not affect the holder.
#
# Each `async with` replaces the lock state that is stored in the object, before it has acquired the lock. The holder
# therefore tries to release the attempt of the waiter. In the control case, each task has its own object. Observed on
# 2027-01-03:
#
#     separate objects: waiter: LockError; holder: no error; lock keys left: 0; later client: no error
#     shared object: waiter: LockError; holder: LockError; lock keys left: 1; later client: LockError
#
# Needs Debian 12 on amd64, and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    etcd-client-py==0.5.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time, urllib.request
from etcd_client import Client, EtcdLockOption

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

async def hold(lock, entered=None, leave=None):
    try:
        async with lock:
            if entered:
                entered.set()
                await leave.wait()
    except Exception as error:
        return type(error).__name__
    return "no error"

async def run(reader, case):
    def new_lock():
        return Client([url]).with_lock(EtcdLockOption(lock_name=case.encode(), ttl=600, timeout=15))

    lock, entered, leave = new_lock(), asyncio.Event(), asyncio.Event()
    task = asyncio.create_task(hold(lock, entered, leave))
    await entered.wait()
    waiter = await asyncio.create_task(hold(lock if case == "shared object" else new_lock()))
    leave.set()
    holder = await task
    keys = len(await reader.get_prefix(case.encode()))
    later = await hold(new_lock())
    print(f"{case}: waiter: {waiter}; holder: {holder}; lock keys left: {keys}; later client: {later}")

async def main():
    async with Client([url]).connect() as reader:
        for case in "separate objects", "shared object":
            await run(reader, case)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='separate objects: waiter: LockError; holder: no error; lock keys left: 0; later client: no error
shared object: waiter: LockError; holder: LockError; lock keys left: 1; later client: LockError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
