#!/usr/bin/env bash
# swim-protocol 0.6.3 (PyPI): when the link between two of three members is down, the indirect probe is often sent over
# that same link, to the member that is being probed. That healthy member then becomes a suspect, although the third
# member can reach both. SWIM has indirect probes to prevent this.
#
# `Members.find` is documented to omit the members in `exclude`, but only subtracts them from the number of results. The
# script connects the queues of three workers, drops the packets between a and b, and repeats the check of b until both
# relays have been chosen, at most 40 times. The probe through c is the control case. Observed on 2026-12-31:
#
#     a asks b to probe b; status of b: SUSPECT
#     a asks c to probe b; status of b: ONLINE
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
from swimprotocol.packet import PingReq
from swimprotocol.status import Status
from swimprotocol.worker import Worker

class ManualWorker(Worker):
    """Answers packets, but starts no checks or gossip of its own."""

    async def run_failure_detection(self):
        pass

    async def run_dissemination(self):
        pass

async def main():
    workers, tasks, relays, results = {}, [], [], {}

    async def forward(sender):
        while True:
            recipient, packet = await workers[sender].send_queue.get()
            if isinstance(packet, PingReq):
                relays.append(recipient.name)
            if {sender, recipient.name} != {"a", "b"}:
                workers[recipient.name].recv_queue.put_nowait(packet)

    for name in "abc":
        config = BaseConfig(secret="test", local_name=name, peers=sorted(set("abc") - {name}),
                            ping_req_timeout=3, suspect_timeout=3600)
        members = Members(config)
        for peer in config.peers:
            members.update(members.get(peer), new_status=Status.ONLINE)
        workers[name] = ManualWorker(config, members)
        tasks += map(asyncio.create_task, [workers[name].run(), forward(name)])
    target = workers["a"].members.get("b")
    while len(results) < 2 and len(relays) < 40:
        await workers["a"].check(target)
        results[relays[-1]] = target.status.name
    for relay, status in sorted(results.items()):
        print(f"a asks {relay} to probe b; status of b: {status}")

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='a asks b to probe b; status of b: SUSPECT
a asks c to probe b; status of b: ONLINE'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
