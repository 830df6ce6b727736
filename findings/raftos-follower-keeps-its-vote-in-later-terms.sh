#!/usr/bin/env bash
# raftos 0.2.6 (PyPI): a follower that has voted once does not vote in later terms. When the leader of three nodes
# stops, a candidate with an up-to-date log cannot win, although a majority is running. In Raft, a vote only applies to
# one term.
#
# The follower adopts each new term, but only clears `voted_for` when it enters the follower state: at startup, or after
# it has been a candidate itself. The script gives the follower a long election timeout, and then restarts it to clear
# the vote. Observed on 2026-12-30:
#
#     node 0 is elected with the vote of node 2, and stops
#     node 2 has advanced by 3 terms; its vote is still for node 0; node 1 is the leader: False
#     node 2 restarts; node 1 is the leader: True
#
# Needs Linux on amd64, python3, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=3.6.15 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    raftos==0.2.6 msgpack-python==0.4.8
# One node for each process. It evaluates one expression for each line of input, and prints the result.
cat >node.py <<'PYTHON'
import asyncio, inspect, sys
import raftos

address, election_timeout, *cluster = sys.argv[1:]
raftos.configure({"log_path": "state/", "heartbeat_interval": 0.25, "election_interval_spread": 1,
                  "step_down_missed_heartbeats": 4 * int(election_timeout)})
value = raftos.Replicated("value")

async def main():
    await raftos.register(address, cluster=cluster)
    while True:
        line = await loop.run_in_executor(None, sys.stdin.readline)
        if not line:
            return
        try:
            result = eval(line)
            print(await result if inspect.isawaitable(result) else result, flush=True)
        except Exception as error:
            print(type(error).__name__, flush=True)

loop = asyncio.get_event_loop()
loop.run_until_complete(main())
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time

def start(number, election_timeout):
    node = subprocess.Popen(["env/bin/python", "node.py", cluster[number], str(election_timeout), *cluster],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    atexit.register(node.kill)
    assert call(node, "'started'") == "started"
    return node

def call(node, expression):
    print(expression, file=node.stdin, flush=True)
    return node.stdout.readline().strip()

with contextlib.ExitStack() as stack:
    probes = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3)]
    for probe in probes:
        probe.bind(("127.0.0.1", 0))
    cluster = [f"127.0.0.1:{probe.getsockname()[1]}" for probe in probes]
storage = "raftos.server.Node.nodes[0].state.storage"
voter, leader = start(2, 600), start(0, 3)
call(leader, "raftos.wait_until_leader(address)")
leader.kill()
leader.wait()
print("node 0 is elected with the vote of node 2, and stops")
term = int(call(voter, f"{storage}.term"))
candidate = start(1, 2)
while int(call(voter, f"{storage}.term")) < term + 3:
    time.sleep(0.2)
vote = cluster.index(call(voter, f"{storage}.voted_for"))
is_leader = "raftos.get_leader() == address"
print(f"node 2 has advanced by 3 terms; its vote is still for node {vote}; node 1 is the leader: {call(candidate, is_leader)}")
voter.kill()
voter.wait()
start(2, 600)
call(candidate, "raftos.wait_until_leader(address)")
print(f"node 2 restarts; node 1 is the leader: {call(candidate, is_leader)}")
PYTHON
) || { cat log; exit 1; }
expected='node 0 is elected with the vote of node 2, and stops
node 2 has advanced by 3 terms; its vote is still for node 0; node 1 is the leader: False
node 2 restarts; node 1 is the leader: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
