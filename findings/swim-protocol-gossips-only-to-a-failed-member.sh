#!/usr/bin/env bash
# swim-protocol 0.6.3 (PyPI): after two of its three peers have gone offline, a member can send all its gossip to one of
# the offline peers, and none to the peer that it lists as available. `Members.find`, which selects the recipient, is
# documented to return members with the requested status.
#
# The set behind the random choice fills the slot of a removed member with its last member, but keeps that member's old
# index. Removing the moved member then deletes another one. The script reports the failures with `Members.update`, as
# the failure detector does, and reads the worker's send queue. The control case reverses the order of the failures.
# Observed on 2026-12-31:
#
#     d fails, then b; available: c; recipients of 100 gossip packets: c
#     b fails, then d; available: c; recipients of 100 gossip packets: d
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    swim-protocol==0.6.3 typing-extensions==4.16.0 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio
from swimprotocol.config import BaseConfig
from swimprotocol.members import Members
from swimprotocol.status import Status
from swimprotocol.worker import Worker

async def run(first, second):
    config = BaseConfig(secret="test", local_name="a", peers=["b", "c", "d"], sync_interval=0.001)
    members = Members(config)
    for name in config.peers:
        members.update(members.get(name), new_status=Status.ONLINE)
    for name in first, second:
        for status in Status.SUSPECT, Status.OFFLINE:
            members.update(members.get(name), new_status=status)
    worker = Worker(config, members)
    gossip = asyncio.create_task(worker.run_dissemination())
    recipients = {(await worker.send_queue.get())[0].name for _ in range(100)}
    gossip.cancel()
    available = " ".join(member.name for member in members.get_status(Status.AVAILABLE))
    print(f"{first} fails, then {second}; available: {available};",
          "recipients of 100 gossip packets:", *sorted(recipients))

asyncio.run(run("d", "b"))
asyncio.run(run("b", "d"))
PYTHON
) || { cat log; exit 1; }
expected='d fails, then b; available: c; recipients of 100 gossip packets: c
b fails, then d; available: c; recipients of 100 gossip packets: d'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
