#!/usr/bin/env bash
# nats-semaphore 0.0.3 (PyPI) on NATS 2.9.10 (Debian): if a `with` block ends while an automatic renewal is waiting for
# its reply, the slot is not released. No error is raised.
#
# The release cancels the renewal, which the server still applies. The deletion then names the previous revision, and
# the library treats the server's refusal as a lock that was already lost. The script ends the block as soon as the
# client has sent the renewal. Observed on 2026-12-30:
#
#     free slots after a release between renewals: 1
#     free slots after a release during a renewal: 0
#
# Needs Debian 12 on amd64, and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq nats-server=2.9.10-1+b3
dpkg --extract nats-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    nats-semaphore==0.0.3 nats-py==2.17.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time
import nats
from nats_semaphore import NatsSemaphoreContext, SemaphoreBucketConfig

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
command = ["debian/usr/sbin/nats-server", "--addr", "127.0.0.1", "--port", str(port), "--jetstream", "--store_dir", "."]
atexit.register(subprocess.Popen(command, stdout=2).kill)
while True:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        break
    time.sleep(0.2)

async def main():
    client = await nats.connect(f"nats://127.0.0.1:{port}")
    context = NatsSemaphoreContext(client.jetstream(timeout=60), SemaphoreBucketConfig(ttl=600))
    semaphore = context.semaphore("job", slot_count=1)
    async with semaphore.lock(timeout=60, renew_interval=300):
        pass
    print("free slots after a release between renewals:", await semaphore.current_free_count())
    async with semaphore.lock(timeout=60, renew_interval=1):
        sent = client.stats["out_msgs"]
        while client.stats["out_msgs"] == sent:
            await asyncio.sleep(0)
    print("free slots after a release during a renewal:", await semaphore.current_free_count())
    await client.close()

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='free slots after a release between renewals: 1
free slots after a release during a renewal: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
