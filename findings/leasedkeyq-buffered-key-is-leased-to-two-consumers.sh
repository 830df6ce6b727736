#!/usr/bin/env bash
# leasedkeyq 0.0.7 (PyPI): if a leased key is put again with `if_in_flight="buffer"`, a second consumer can lease the
# key while the first lease is valid. When the second consumer then releases its lease for a retry, the call raises
# KeyError and the job is lost. The README says that leases are exclusive and that each key is in exactly one state.
# The docstring of `take` says that it blocks while the key is in flight.
#
# `take` and `get` do not check for an existing lease, and the queue indexes only one lease for each key. The first
# `ack` deletes that index entry, so `release` fails after it has removed the job and before it requeues the job. In the
# control case, the second consumer calls `take` after the first `ack`. Observed on 2027-01-04:
#
#     take after the ack: leases on the key: 1; release succeeds; jobs left: 1
#     take before the ack: leases on the key: 2; release raises KeyError; jobs left: 0
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    leasedkeyq==0.0.7 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio
from leasedkeyq import LeasedKeyQueue

async def observe(overlap):
    async with LeasedKeyQueue() as queue:
        await queue.put("account", "first job")
        _, _, first = await queue.take("account")
        await queue.put("account", "second job", if_in_flight="buffer")
        if not overlap:
            await queue.ack(first)
        _, _, second = await queue.take("account", timeout=5)
        leases = await queue.inflight_size()
        if overlap:
            await queue.ack(first)
        try:
            await queue.release(second)
            release = "succeeds"
        except KeyError:
            release = "raises KeyError"
        jobs = await queue.qsize() + await queue.inflight_size()
        order = "before" if overlap else "after"
        print(f"take {order} the ack: leases on the key: {leases}; release {release}; jobs left: {jobs}")

for overlap in False, True:
    asyncio.run(observe(overlap))
PYTHON
) || { cat log; exit 1; }
expected='take after the ack: leases on the key: 1; release succeeds; jobs left: 1
take before the ack: leases on the key: 2; release raises KeyError; jobs left: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
