#!/usr/bin/env bash
# pyraftlog 2.0.2 (PyPI): a former leader with two uncommitted entries wins an election against a node that has a
# committed entry of a later term. The voter then deletes its committed entry. Raft's election restriction exists to
# prevent this.
#
# The vote request contains the term of the candidate's last entry, but the voter only compares the lengths of the logs.
# The script calls the timeout handlers of three nodes itself, in place of their threads. Observed on 2026-12-30:
#
#     b leads while a is partitioned; c has commit index 1 and the log [committed]
#     b stops and a is elected by c; c has commit index 1 and the log []
#
# Needs micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --target packages \
    pyraftlog==2.0.2 redis==3.5.3 msgpack==0.6.2 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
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

def replicate(leader, follower):
    for _ in range(10):
        leader.on_behind_entries(Network(leader, follower), follower.name)

def report(step):
    print("%s; c has commit index %d and the log [%s]" % (step, c.state.commit_index, " ".join(entries(c))))

a, b, c = (Node(NODE_MODE_ACTIVE, name, ["a", "b", "c"], Storage()) for name in "abc")
elect(a, b)
replicate(a, b)
replicate(a, c)
a.append_entry("stale1")
a.append_entry("stale2")
elect(b, c)
replicate(b, c)
b.append_entry("committed")
replicate(b, c)
report("b leads while a is partitioned")
a.on_behind_entries(Network(a, c), "c")  # The reply contains the later term, so a steps down.
assert not a.is_leader()
elect(a, c)
replicate(a, c)
report("b stops and a is elected by c")
PYTHON
) || { cat log; exit 1; }
expected='b leads while a is partitioned; c has commit index 1 and the log [committed]
b stops and a is elected by c; c has commit index 1 and the log []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
