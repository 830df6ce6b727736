#!/usr/bin/env bash
# essential-paxos 2.0 (PyPI): three `HeartbeatNode`s with a configured initial leader can choose two values in one Paxos
# instance. The leader is partitioned, and node b takes over and has its value chosen. When the initial leader reaches
# the third node again, its own value is chosen too. No node loses any state.
#
# The initial leader skips the prepare phase, which is only safe with the lowest possible proposal ID. Its ID is (1, its
# name), and the first ID of its successor also has the number 1. Safety therefore depends on which of the two names
# sorts first. Observed on 2026-12-31:
#
#     initial leader a: b learned from-b; a learned None
#     initial leader c: b learned from-b; c learned from-c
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
import time
from paxos.functional import HeartbeatMessenger, HeartbeatNode, ProposalID

class Network(HeartbeatMessenger):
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

    def send_heartbeat(self, number):
        queue.append((self.name, "abc", "recv_heartbeat", [ProposalID(*number)]))

def deliver(connected):
    while queue:
        sender, recipients, handler, arguments = queue.pop(0)
        for name in connected:
            if name in recipients:
                getattr(nodes[name], handler)(sender, *arguments)
                nodes[name].persisted()

for leader, third in "ac", "ca":
    queue = []
    nodes = {name: HeartbeatNode(Network(name), name, 2, leader_uid=leader) for name in "abc"}
    nodes[leader].pulse()
    deliver("abc")
    time.sleep(2 * HeartbeatNode.liveness_window)
    nodes["b"].poll_liveness()
    nodes["b"].set_proposal("from-b")
    deliver(["b", third])
    nodes[leader].set_proposal("from-" + leader)
    deliver([leader, third])
    print("initial leader %s: b learned %s; %s learned %s"
          % (leader, nodes["b"].final_value, leader, nodes[leader].final_value))
PYTHON
) || { cat log; exit 1; }
expected='initial leader a: b learned from-b; a learned None
initial leader c: b learned from-b; c learned from-c'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
