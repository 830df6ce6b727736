#!/usr/bin/env bash
# pyraftlog 3.0.0 (PyPI): a leader commits an entry that only exists in its own log. If the leader then fails, the other
# nodes elect a new leader without the entry, and commit a different one at the same index.
#
# After any successful reply, the leader sets the follower's match index to the next index that it would send, even if
# the request contained no entries. The first request to a follower after an election is always empty. The script calls
# the timeout handlers of three nodes itself, in place of their threads. Observed on 2026-12-30:
#
#     a has commit index 1; logs: a [first], b [], c []
#     b has commit index 1; logs: a [first], b [second], c []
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

def entries(node):
    return [node.state.log.get(index)[2] for index in range(1, node.state.log.index() + 1)]

def report(leader):
    logs = ", ".join(f"{node.name} [{' '.join(entries(node))}]" for node in (a, b, c))
    print(f"{leader.name} has commit index {leader.state.commit_index}; logs: {logs}")

a, b, c = (Node(NODE_MODE_ACTIVE, name, ["a", "b", "c"], Storage()) for name in "abc")
elect(a, b)
a.append_entry("first")
a.on_behind_entries(Network(a, b), "b")
report(a)
elect(b, c)
b.append_entry("second")
b.on_behind_entries(Network(b, c), "c")
report(b)
PYTHON
) || { cat log; exit 1; }
expected='a has commit index 1; logs: a [first], b [], c []
b has commit index 1; logs: a [first], b [second], c []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
