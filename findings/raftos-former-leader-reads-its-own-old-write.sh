#!/usr/bin/env bash
# raftos 0.2.6 (PyPI): after a node has set a `Replicated` value, `get` on that object returns this value from then on,
# even when the node has applied a newer write from another leader. Without the earlier write, `get` on a follower
# raises `NotALeaderException`, so callers can expect a value to be current.
#
# `set` caches the value in the object, and neither a change of leader nor a new log entry invalidates the cache.
# Observed on 2026-12-30:
#
#     node 0 commits old; node 1 takes over and commits new
#     the state machine of node 0 contains: new
#     get on node 0 returns: old
#     get with a new object on node 0: NotALeaderException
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
import atexit, contextlib, signal, socket, subprocess, time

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
def wait_until_applied(node, text):
    while call(node, stored) != text:
        time.sleep(0.2)

stored = "raftos.server.Node.nodes[0].state.state_machine['value']"
second, first = start(1, 20), start(0, 5)
call(first, "raftos.wait_until_leader(address)")
assert call(first, "value.set('old')") == "None"
third = start(2, 600)
for node in (second, third):
    wait_until_applied(node, "old")
first.send_signal(signal.SIGSTOP)
call(second, "raftos.wait_until_leader(address)")
assert call(second, "value.set('new')") == "None"
first.send_signal(signal.SIGCONT)
print("node 0 commits old; node 1 takes over and commits new")
wait_until_applied(first, "new")
print("the state machine of node 0 contains:", call(first, stored))
print("get on node 0 returns:", call(first, "value.get()"))
print("get with a new object on node 0:", call(first, "raftos.Replicated('value').get()"))
PYTHON
) || { cat log; exit 1; }
expected='node 0 commits old; node 1 takes over and commits new
the state machine of node 0 contains: new
get on node 0 returns: old
get with a new object on node 0: NotALeaderException'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
