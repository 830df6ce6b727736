#!/usr/bin/env bash
# phi-accrual-failure-detector 0.3.3 (PyPI): after a node misses a few heartbeats, `is_available` raises `ValueError`
# instead of returning False. When the node recovers, `heartbeat` raises the same error, so the node never becomes
# available again.
#
# The probability of a long pause underflows to zero, and Python rejects the logarithm of zero. `heartbeat` computes phi
# before it stores the new timestamp, so the measured pause only grows. The script uses a simulated clock and one
# heartbeat per second. Observed on 2026-12-31:
#
#     pause of 2 s: available: False; next heartbeats: None, None, None; available: True
#     pause of 5 s: available: ValueError; next heartbeats: ValueError, ValueError, ValueError; available: ValueError
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    phi-accrual-failure-detector==0.3.3 atomos==0.3.1 six==1.17.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import sys, time
# The package installs its modules in a folder whose name is not an identifier.
sys.path.append("packages/phi-accrual-failure-detector")
from phi_accrual_failure_detector import PhiAccrualFailureDetector

now = 0
time.time = lambda: now

def after(seconds, method):
    global now
    now += seconds
    try:
        return str(method())
    except ValueError:
        return "ValueError"

for pause in 2, 5:
    detector = PhiAccrualFailureDetector(threshold=8, max_sample_size=200, min_std_deviation_ms=100,
                                         acceptable_heartbeat_pause_ms=0, first_heartbeat_estimate_ms=1000)
    for _ in range(60):
        assert after(1, detector.heartbeat) == "None"
    during = after(pause, detector.is_available)
    heartbeats = ", ".join(after(seconds, detector.heartbeat) for seconds in (0, 1, 1))
    print(f"pause of {pause} s: available: {during}; next heartbeats: {heartbeats}; "
          f"available: {after(0, detector.is_available)}")
PYTHON
) || { cat log; exit 1; }
expected='pause of 2 s: available: False; next heartbeats: None, None, None; available: True
pause of 5 s: available: ValueError; next heartbeats: ValueError, ValueError, ValueError; available: ValueError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
