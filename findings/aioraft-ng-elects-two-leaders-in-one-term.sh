#!/usr/bin/env bash
# aioraft-ng 0.1.5 (PyPI): if one node of three does not respond, the other two both become the leader of the same term,
# and are both still leaders 15 seconds later. Raft allows at most one leader in a term.
#
# A candidate waits for all replies, which takes five seconds if a node is silent. Node a gets the vote of b in term 1.
# While a waits, b starts term 2 and gets the vote of a. When the wait ends, a counts its votes from term 1 without
# checking that it is still a candidate of that term. The script starts the election timer of b after b has voted, so
# that a is always first. Observed on 2026-12-30:
#
#     after the election: a leads: True; b leads: True; same term: True
#     15 s later: a leads: True; b leads: True; same term: True
#
# Needs Linux on amd64, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=3.10.13 pip >log 2>&1 ||
    { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aioraft-ng==0.1.5 grpcio==1.48.2 protobuf==3.19.4 six==1.16.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import asyncio, os, socket
from aioraft import Raft
from aioraft.client import GrpcRaftClient
from aioraft.server import GrpcRaftServer

async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)

async def main():
    # The third socket stays open, and never accepts a connection.
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    ports = [listener.getsockname()[1] for listener in sockets]
    addresses, nodes, tasks = [f"127.0.0.1:{port}" for port in ports], [], []
    for listener, port, address in zip(sockets[:2], ports, addresses):
        listener.close()
        server, peers = GrpcRaftServer(), [peer for peer in addresses if peer != address]
        nodes.append(await Raft.new(address, server=server, client=GrpcRaftClient(), configuration=peers))
        tasks.append(asyncio.create_task(server.run("127.0.0.1", port)))
    a, b = nodes
    tasks.append(asyncio.create_task(a.main()))
    await until(lambda: b.voted_for == a.id)
    tasks.append(asyncio.create_task(b.main()))
    await until(lambda: a.has_leadership() and b.has_leadership())
    for label in ("after the election", "15 s later"):
        print(f"{label}: a leads: {a.has_leadership()}; b leads: {b.has_leadership()};",
              "same term:", a.current_term == b.current_term, flush=True)
        if label == "after the election":
            await asyncio.sleep(15)
    os._exit(0)

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='after the election: a leads: True; b leads: True; same term: True
15 s later: a leads: True; b leads: True; same term: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
