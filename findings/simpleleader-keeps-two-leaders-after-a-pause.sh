#!/usr/bin/env bash
# simpleleader 0.0.4 (PyPI): a leader that is paused for long enough to be replaced does not step down when it resumes,
# and neither does its successor. Both still report leadership five expiry periods later, on a network without faults.
#
# Only followers and candidates process incoming heartbeats, so two leaders never detect each other. The script pauses
# the leader of three processes with SIGSTOP. The control case pauses a follower. Observed on 2026-12-31:
#
#     paused follower: leaders before 1, leaders after 1
#     paused leader: leaders before 1, leaders after 2
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    simpleleader==0.0.4 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import multiprocessing, os, signal, socket, time
from simpleleader import PeerLeader

EXPIRY = 3
sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(3)]
for udp in sockets:
    udp.bind(("127.0.0.1", 0))
addresses = ["%s:%d" % udp.getsockname() for udp in sockets]
for udp in sockets:
    udp.close()
is_leader = multiprocessing.RawArray("b", 3)

def node(index):
    peer = PeerLeader(addresses[index], ",".join(addresses), expire=EXPIRY)
    peer.run()
    while True:
        is_leader[index] = peer.is_leader()
        time.sleep(0.1)

nodes = [multiprocessing.Process(target=node, args=(index,), daemon=True) for index in range(3)]
for process in nodes:
    process.start()
time.sleep(3 * EXPIRY)
for role in ("follower", "leader"):
    before, pid = sum(is_leader), nodes[list(is_leader).index(role == "leader")].pid
    os.kill(pid, signal.SIGSTOP)
    try:
        time.sleep(4 * EXPIRY)
    finally:
        os.kill(pid, signal.SIGCONT)
    time.sleep(5 * EXPIRY)
    assert all(process.is_alive() for process in nodes)
    print(f"paused {role}: leaders before {before}, leaders after {sum(is_leader)}")
PYTHON
) || { cat log; exit 1; }
expected='paused follower: leaders before 1, leaders after 1
paused leader: leaders before 1, leaders after 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
