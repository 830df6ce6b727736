#!/usr/bin/env bash
# raftos 0.2.6 (PyPI): two nodes of a four-node cluster elect a leader and commit writes. The other two nodes can do the
# same without them, so acknowledged writes are lost or conflict. Raft requires three of four nodes.
#
# The majority is computed from the number of peers, which excludes the node itself, while the count of votes includes
# the node. The result is only correct for clusters of odd size. The script runs one half of the cluster after the
# other, with the same member list. Observed on 2026-12-30:
#
#     only nodes 0 and 1 run: the leader reads None, commits first, and reads first
#     only nodes 2 and 3 run: the leader reads None, commits second, and reads second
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
import atexit, contextlib, socket, subprocess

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
    probes = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(4)]
    for probe in probes:
        probe.bind(("127.0.0.1", 0))
    cluster = [f"127.0.0.1:{probe.getsockname()[1]}" for probe in probes]
for number, text in [(0, "first"), (2, "second")]:
    follower, leader = start(number + 1, 600), start(number, 5)
    call(leader, "raftos.wait_until_leader(address)")
    before = call(leader, "value.get()")
    assert call(leader, f"value.set('{text}')") == "None"
    after = call(leader, "raftos.Replicated('value').get()")
    print(f"only nodes {number} and {number + 1} run: the leader reads {before}, commits {text}, and reads {after}")
    for node in (leader, follower):
        node.kill()
        node.wait()
PYTHON
) || { cat log; exit 1; }
expected='only nodes 0 and 1 run: the leader reads None, commits first, and reads first
only nodes 2 and 3 run: the leader reads None, commits second, and reads second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
