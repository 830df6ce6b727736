#!/usr/bin/env bash
# pyraft 1.0.0 (PyPI): in a cluster of three, a node that has never received an entry wins the election after the leader
# fails. The new leader does not have a write that the other two nodes committed. In Raft, the surviving follower
# refuses to vote for it.
#
# A vote request only contains a term, so the voter cannot compare the logs. The script lengthens the followers' election
# timeout, so that the newly started third node is the only candidate. Observed on 2026-12-30:
#
#     two nodes commit a write; the follower reads: stored
#     the leader stops and the third node is elected; it reads: None
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyraft==1.0.0
# One node for each process. It evaluates one expression for each line of input, and prints the result.
cat >node.py <<'PYTHON'
import sys
from pyraft import raft

name, *addresses = sys.argv[1:]
ensemble = dict(zip("abc", addresses))
raft.CONF_PING_TIMEOUT = 600
node = raft.RaftNode(name, ensemble[name], ensemble)
node.start()
for line in sys.stdin:
    print(eval(line), flush=True)
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, sys, time

def start(name):
    node = subprocess.Popen([sys.executable, "node.py", name, *addresses], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    atexit.register(node.kill)
    return node

def call(node, expression):
    print(expression, file=node.stdin, flush=True)
    return node.stdout.readline().strip()

def wait_until(condition):
    while not condition():
        time.sleep(0.2)

# Each node also uses the port after its own.
addresses = []
with contextlib.ExitStack() as stack:
    while len(addresses) < 3:
        with contextlib.suppress(OSError, OverflowError):
            port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            stack.enter_context(socket.create_server(("127.0.0.1", port + 1)))
            addresses.append(f"127.0.0.1:{port}")
nodes = [start("a"), start("b")]
wait_until(lambda: sorted(call(node, "node.state") for node in nodes) == ["f", "l"])
follower, leader = sorted(nodes, key=lambda node: call(node, "node.state"))
wait_until(lambda: call(leader, "node.request('set', 'key', 'stored')") == "True")
read = "node.request('get', 'key')"
wait_until(lambda: call(follower, read) != "None")
print("two nodes commit a write; the follower reads:", call(follower, read))
leader.kill()
leader.wait()
third = start("c")
wait_until(lambda: call(third, "node.state") == "l")
print("the leader stops and the third node is elected; it reads:", call(third, read))
PYTHON
) || { cat log; exit 1; }
expected='two nodes commit a write; the follower reads: stored
the leader stops and the third node is elected; it reads: None'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
