#!/usr/bin/env bash
# pyraftlog 3.0.0 (PyPI): one heartbeat from a former leader makes the current leader step down, and sets its term back
# to the term of the heartbeat. In Raft, a node rejects such a request, and its term never decreases.
#
# A node that is not a follower copies the term of every AppendEntries request before it checks whether the term is
# stale. The check then passes, so the former leader gets a successful reply and stays the leader. The script calls the
# timeout handlers of three nodes itself, in place of their threads. Observed on 2026-12-30:
#
#     b is elected while a is partitioned: a is leader in term 1, b is leader in term 2, c is follower in term 2
#     a sends a heartbeat to b: a is leader in term 1, b is follower in term 1, c is follower in term 2
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyraftlog==3.0.0 msgpack==1.1.0 redis==5.2.1
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import copy
from pyraftlog import NODE_MODE_ACTIVE, Node, Storage

class Network:
    """Delivers each message at once if the recipient is in the sender's partition."""
    def __init__(self, *members):
        self.members = {node.name: node for node in members}

    def publish(self, sender, message):
        recipient = self.members.get(message.recipient)
        return recipient and recipient.on_message(copy.deepcopy(message))

def elect(candidate, voter):
    network = Network(candidate, voter)
    candidate.on_timeout_follower(network, candidate.get_leader() or voter.name)
    for _ in range(5):
        if not candidate.is_leader():
            candidate.on_timeout_candidate(network, voter.name)
    assert candidate.is_leader()

def report(step):
    print(f"{step}:", ", ".join(f"{node.name} is {node.state} in term {node.state.current_term}" for node in (a, b, c)))

a, b, c = (Node(NODE_MODE_ACTIVE, name, ["a", "b", "c"], Storage()) for name in "abc")
elect(a, b)
elect(b, c)
report("b is elected while a is partitioned")
a.on_message(b.on_message(a.state.append_entry_message(a, "b", heartbeat=True)))
report("a sends a heartbeat to b")
PYTHON
) || { cat log; exit 1; }
expected='b is elected while a is partitioned: a is leader in term 1, b is leader in term 2, c is follower in term 2
a sends a heartbeat to b: a is leader in term 1, b is follower in term 1, c is follower in term 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
