#!/usr/bin/env bash
# hlcpy 0.0.2 (PyPI): two successive timestamps of one hybrid logical clock can compare in the opposite order after
# `to_bytes` and `from_bytes`. The binary form is documented to have millisecond precision, but a hybrid logical clock
# has a counter so that events within one tick keep their order.
#
# The clock resets the counter whenever the time in nanoseconds advances. The binary form rounds the time to
# milliseconds and keeps the counter unchanged. Here the clock merges messages from two peers whose clocks are ahead of
# it and 0.1 ms apart. The text form keeps the nanoseconds. Observed on 2026-12-31:
#
#     counters: 2, then 1
#     in memory: first < second: True; second < first: False
#     from text: first < second: True; second < first: False
#     from bytes: first < second: False; second < first: True
#
# Needs Linux, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    hlcpy==0.0.2 iso8601==2.1.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import time
from hlcpy import HLC

# The large skew keeps the result independent of the speed of this script.
ahead = (int(time.time()) + 600) * 10**9
clock = HLC.from_now()
clock.merge(HLC(nanos=ahead + 200_000))
clock.sync()
first = HLC(*clock.tuple())
clock.merge(HLC(nanos=ahead + 300_000))
second = HLC(*clock.tuple())
print(f"counters: {first.logical}, then {second.logical}")
for label, convert in [("in memory", lambda stamp: stamp), ("from text", lambda stamp: HLC.from_str(str(stamp))),
                       ("from bytes", lambda stamp: HLC.from_bytes(stamp.to_bytes()))]:
    one, two = convert(first), convert(second)
    print(f"{label}: first < second: {one < two}; second < first: {two < one}")
PYTHON
) || { cat log; exit 1; }
expected='counters: 2, then 1
in memory: first < second: True; second < first: False
from text: first < second: True; second < first: False
from bytes: first < second: False; second < first: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
