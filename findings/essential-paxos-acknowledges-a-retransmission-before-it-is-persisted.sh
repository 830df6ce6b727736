#!/usr/bin/env bash
# essential-paxos 2.0 (PyPI): an acceptor acknowledges a value that is not on disk yet if the proposer retransmits its
# request. If the acceptor then restarts from its saved state, the instance chooses a second value. The class is
# documented to hold back its replies until the application calls `persisted`.
#
# The acceptor answers a duplicate at once, without checking whether the write for the original request is still
# pending. Here a proposes to b, whose write does not complete before b restarts. Then c proposes to b. Observed on
# 2026-12-31:
#
#     retransmitted: False; a learned None; c learned from-c
#     retransmitted: True; a learned from-a; c learned from-c
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    essential-paxos==2.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
from paxos.practical import Messenger, Node, ProposalID

class Network(Messenger):
    """Queues the messages of one node as (sender, recipients, handler, arguments)."""

    def __init__(self, name):
        self.name = name

    def send_prepare(self, number):
        queue.append((self.name, "abc", "recv_prepare", [ProposalID(*number)]))

    def send_promise(self, recipient, *arguments):
        queue.append((self.name, recipient, "recv_promise", arguments))

    def send_accept(self, number, value):
        queue.append((self.name, "abc", "recv_accept_request", [ProposalID(*number), value]))

    def send_accepted(self, *arguments):
        queue.append((self.name, "abc", "recv_accepted", arguments))

def deliver(connected, slow_disk=None):
    while queue:
        sender, recipients, handler, arguments = queue.pop(0)
        for name in connected:
            if name in recipients:
                node = nodes[name]
                getattr(node, handler)(sender, *arguments)
                if node.persistance_required and name != slow_disk:
                    disk[name] = node.promised_id, node.accepted_id, node.accepted_value
                    node.persisted()

for retransmitted in False, True:
    queue, disk = [], {}
    nodes = {name: Node(Network(name), name, 2) for name in "abc"}
    nodes["a"].prepare()
    deliver("abc")
    nodes["a"].set_proposal("from-a")
    if retransmitted:
        nodes["a"].resend_accept()
    deliver("ab", slow_disk="b")
    nodes["b"] = Node(Network("b"), "b", 2)
    nodes["b"].recover(*disk["b"])
    nodes["c"].prepare()
    nodes["c"].set_proposal("from-c")
    deliver("bc")
    print("retransmitted: %s; a learned %s; c learned %s"
          % (retransmitted, nodes["a"].final_value, nodes["c"].final_value))
PYTHON
) || { cat log; exit 1; }
expected='retransmitted: False; a learned None; c learned from-c
retransmitted: True; a learned from-a; c learned from-c'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
