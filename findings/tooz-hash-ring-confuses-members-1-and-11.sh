#!/usr/bin/env bash
# tooz 9.2.0 (PyPI): two hash rings with the members `1` and `11` disagree about the owner of some keys if the members
# were added in a different order. Removing one of them and then the other raises KeyError. With consistent hashing, the
# owner should depend only on the set of members. tooz's `Partitioner` relies on that: each process builds its own ring,
# in the order in which it learns of the members.
#
# A member's points on the ring are the hashes of its name repeated 2, 3, 4... times, with no separator or counter. `1`
# four times equals `11` twice, so the two members share points, and the member added last takes them. The control case
# uses `1` and `12`. Observed on 2026-12-29:
#
#     tooz 9.2.0: members 1 and 12: keys with two owners: 0 of 1000; removing both succeeds
#     tooz 9.2.0: members 1 and 11: keys with two owners: 292 of 1000; removing both raises KeyError
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages tooz==9.2.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
from importlib.metadata import version
from tooz.hashring import HashRing

def new_ring(members):
    ring = HashRing([])
    for member in members:
        ring.add_node(member)
    return ring

for members in [["1", "12"], ["1", "11"]]:
    ring, other = new_ring(members), new_ring(reversed(members))
    disputed = sum(ring[key] != other[key] for key in (b"key-%d" % number for number in range(1000)))
    try:
        for member in members:
            ring.remove_node(member)
        removal = "succeeds"
    except KeyError:
        removal = "raises KeyError"
    print(f"tooz {version('tooz')}: members {' and '.join(members)}: keys with two owners: {disputed} of 1000; removing both {removal}")
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: members 1 and 12: keys with two owners: 0 of 1000; removing both succeeds
tooz 9.2.0: members 1 and 11: keys with two owners: 292 of 1000; removing both raises KeyError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
