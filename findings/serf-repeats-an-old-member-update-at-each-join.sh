#!/usr/bin/env bash
# The Serf 0.9.4 agent (Debian 12) runs a `member-update` handler when a member changes its tags. After one such change,
# the agent runs the handler for that member again whenever another member joins, although the tags are unchanged.
#
# The event coalescer keeps each member's latest event after a flush. It filters out repeated events, but exempts
# updates from that filter. The script records the events of agent a. Observed on 2026-12-30:
#
#     a starts: member-join a
#     b joins: member-join b
#     b sets a tag: member-update b
#     c joins: member-join c, member-update b
#     d joins: member-join d, member-update b
#
# Needs Debian 12 and python3. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq serf=0.9.4~ds1-1+b13
dpkg --extract serf_*.deb debian
cat >finding.py <<'PYTHON'
import socket
import subprocess
import time
from pathlib import Path

SERF = "debian/usr/bin/serf"
events = Path("events")
events.touch()
agents = []


def free_address():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return "127.0.0.1:%d" % probe.getsockname()[1]


def start(name, *options):
    gossip, rpc = free_address(), free_address()
    command = [SERF, "agent", f"-node={name}", f"-bind={gossip}", f"-rpc-addr={rpc}", *options]
    agents.append(subprocess.Popen(command, stdout=2))
    return gossip, rpc


def report(step):
    deadline = time.monotonic() + 60
    while not events.read_text():
        assert time.monotonic() < deadline, f"no event after: {step}"
        time.sleep(0.1)
    # Longer than the agent's coalescing period of 3 seconds, so each step has its own flush.
    time.sleep(5)
    print(f"{step}:", ", ".join(sorted(events.read_text().splitlines())))
    events.write_text("")


handler = Path("handler")
handler.write_text('while read -r name rest; do echo "$SERF_EVENT $name" >>events; done\n')
try:
    seed, _ = start("a", "-event-handler=sh handler")
    report("a starts")
    _, rpc = start("b", f"-join={seed}")
    report("b joins")
    subprocess.run([SERF, "tags", f"-rpc-addr={rpc}", "-set", "version=2"], stdout=2, check=True)
    report("b sets a tag")
    for name in "cd":
        start(name, f"-join={seed}")
        report(f"{name} joins")
finally:
    for agent in agents:
        agent.kill()
        agent.wait()
PYTHON
seen=$(python3 finding.py 2>log) || { cat log; exit 1; }
expected='a starts: member-join a
b joins: member-join b
b sets a tag: member-update b
c joins: member-join c, member-update b
d joins: member-join d, member-update b'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
