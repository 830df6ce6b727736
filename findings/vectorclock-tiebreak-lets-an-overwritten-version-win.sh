#!/usr/bin/env bash
# vectorclock 0.5.3 (PyPI): the order of `compare(tiebreak=True)` has cycles. Replicas that resolve conflicts with it
# keep different versions after they receive the same three writes, and some keep a version that was overwritten.
#
# Concurrent clocks with the same highest counter are ordered by their JSON text, which can contradict the causal order.
# Here node C writes "old", node A overwrites it with "new", and node B concurrently writes "other". The script tries
# all six delivery orders. The control case has the same history, with node A renamed to D. Observed on 2026-12-31:
#
#     node D: old < new, new > other, other < old; versions kept: new
#     node A: old < new, new < other, other < old; versions kept: new, old, other
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    vectorclock==0.5.3 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
from functools import reduce
from itertools import permutations
from vectorclock.vectorclock import VectorClock

for node in "DA":
    clocks = {"old": VectorClock({"C": 1}), "new": VectorClock({"C": 1, node: 1}), "other": VectorClock({"B": 1})}

    def later(a, b):
        return b if clocks[a].compare(clocks[b], tiebreak=True) < 0 else a

    pairs = [("old", "new"), ("new", "other"), ("other", "old")]
    order = ", ".join(f"{a} {'<' if later(a, b) == b else '>'} {b}" for a, b in pairs)
    kept = {reduce(later, delivery) for delivery in permutations(clocks)}
    print(f"node {node}: {order}; versions kept: {', '.join(sorted(kept))}")
PYTHON
) || { cat log; exit 1; }
expected='node D: old < new, new > other, other < old; versions kept: new
node A: old < new, new < other, other < old; versions kept: new, old, other'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
