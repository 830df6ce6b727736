#!/usr/bin/env bash
# composable-paxos 1.0.0 (PyPI): three `PaxosInstance`s can choose two values after one of them restarts, although the
# node restores all three fields that the documentation says must be persisted.
#
# The constructor does not initialize the proposal counter from `promised_id`, so node a uses the same proposal ID
# before and after its restart, with different values. Acceptors allow an equal ID, and the next proposer keeps the
# first of the two values that it receives. Apart from the restart, the only faults are lost messages. In the control
# case, a passes its restored `promised_id` to `observe_proposal`, which is documented as an optional way to save a
# message delay. Observed on 2027-01-03:
#
#     with observe_proposal: a proposes 1a and 2a; a learns second; b learns second
#     without observe_proposal: a proposes 1a and 1a; a learns second; b learns first
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    composable-paxos==1.0.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
from composable_paxos import PaxosInstance

def deliver(messages, recipients):
    replies = [nodes[name].receive(message) for message in messages for name in recipients]
    return [reply for reply in replies if reply]

def propose(name, value, prepare_reaches, accept_reaches):
    """Runs one round, in which only the proposer receives the replies. Returns the proposal ID."""
    nodes[name].propose_value(value)
    prepare = nodes[name].prepare()
    accept, = deliver(deliver([prepare], prepare_reaches), name)
    deliver(deliver([accept], accept_reaches), name)
    return "%d%s" % prepare.proposal_id

for observe in True, False:
    nodes = {name: PaxosInstance(name, 2) for name in "abc"}
    before = propose("a", "first", prepare_reaches="ab", accept_reaches="b")
    saved = nodes["a"]
    nodes["a"] = PaxosInstance("a", 2, saved.promised_id, saved.accepted_id, saved.accepted_value)
    if observe:
        nodes["a"].observe_proposal(saved.promised_id)
    after = propose("a", "second", prepare_reaches="ac", accept_reaches="ac")
    propose("b", "third", prepare_reaches="bc", accept_reaches="bc")
    print("%s observe_proposal: a proposes %s and %s; a learns %s; b learns %s" % (
        "with" if observe else "without", before, after, nodes["a"].final_value, nodes["b"].final_value))
PYTHON
) || { cat log; exit 1; }
expected='with observe_proposal: a proposes 1a and 2a; a learns second; b learns second
without observe_proposal: a proposes 1a and 1a; a learns second; b learns first'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
