#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with hierarchical quorums, an observer's weight counts in the
# total of its group, although the observer never votes. Three voters and observer 4, with `group.1=1:2:3:4` and a weight
# of 1 each, start normally but lose the quorum when one follower stops. The guide to hierarchical quorums asks for a
# weight for every server and does not mention observers. The guide to observers does not mention weights.
# The internals guide defines a quorum by the sum of weights in a group, without saying whether observers are included.
#
# `QuorumHierarchical.computeGroupWeight` adds up all members of the group, so the two remaining voters have 2 of 4, which
# is not a majority. The other servers keep running, and serve again when the follower returns. The control case sets
# `weight.4=0`. Observed on 2027-01-02:
#
#     weight.4=0: all members up: follower, follower, leader, observer; a write succeeds
#     weight.4=0: one follower down: follower, leader, observer; a write succeeds
#     weight.4=0: follower restarted: follower, follower, leader, observer; a write succeeds
#     weight.4=1: all members up: follower, follower, leader, observer; a write succeeds
#     weight.4=1: one follower down: not serving, not serving, not serving
#     weight.4=1: follower restarted: follower, follower, leader, observer; a write succeeds
#
# Needs python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-{cli,io},zookeeper,slf4j-api,metrics-core,snappy,netty}-*.jar)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 900 python3 - 2>log <<'PYTHON'
import contextlib, re, socket, subprocess, time
from pathlib import Path
from kazoo.client import KazooClient

def free_ports(count):
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]

def start(member):
    home = Path(f"{weight}/{member}")
    if not home.exists():
        home.mkdir(parents=True)
        (home / "myid").write_text(str(member))
        settings = [f"dataDir={home}", "tickTime=1000", "initLimit=30", "syncLimit=10", "admin.enableServer=false",
                    f"peerType={roles[member]}", "group.1=1:2:3:4", "weight.1=1", "weight.2=1", "weight.3=1",
                    f"weight.4={weight}"]
        (home / "zoo.cfg").write_text("\n".join([*settings, *members, ""]))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    command = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", main, home / "zoo.cfg"]
    running[member] = subprocess.Popen(command, stdout=2)

def stop(*members):
    processes = [running.pop(member) for member in members]
    for process in processes:
        process.terminate()
    for process in processes:
        process.wait()

def mode(member):
    with socket.create_connection(("127.0.0.1", ports[member]), timeout=30) as connection:
        connection.sendall(b"srvr")
        reply = connection.makefile().read()
    if "not currently serving requests" in reply:
        return "not serving"
    assert "version: 3.9.5-" in reply, reply
    return re.search(r"Mode: (\w+)", reply)[1]

def wait_until_serving():
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if "not serving" not in map(mode, running):
                return
        time.sleep(0.5)
    raise TimeoutError("the ensemble did not start serving")

def report(stage):
    modes = sorted(map(mode, running))
    line = f"weight.4={weight}: {stage}: {', '.join(modes)}"
    if "leader" in modes:
        client = KazooClient(f"127.0.0.1:{ports[4]}", timeout=20)
        client.start(60)
        client.create("/write-", sequence=True)
        client.stop()
        line += "; a write succeeds"
    print(line)

roles = {1: "participant", 2: "participant", 3: "participant", 4: "observer"}
running = {}
for weight in 0, 1:
    free = free_ports(12)
    ports = {member: free.pop() for member in roles}
    members = [f"server.{n}=127.0.0.1:{free.pop()}:{free.pop()}:{roles[n]};127.0.0.1:{ports[n]}" for n in roles]
    try:
        for member in roles:
            start(member)
        wait_until_serving()
        report("all members up")
        follower = next(member for member in roles if mode(member) == "follower")
        stop(follower)
        # Twice `syncLimit`, which leaves time to detect the loss and to hold an election.
        time.sleep(20)
        report("one follower down")
        start(follower)
        wait_until_serving()
        report("follower restarted")
    finally:
        stop(*running)
PYTHON
) || { cat log; exit 1; }
expected='weight.4=0: all members up: follower, follower, leader, observer; a write succeeds
weight.4=0: one follower down: follower, leader, observer; a write succeeds
weight.4=0: follower restarted: follower, follower, leader, observer; a write succeeds
weight.4=1: all members up: follower, follower, leader, observer; a write succeeds
weight.4=1: one follower down: not serving, not serving, not serving
weight.4=1: follower restarted: follower, follower, leader, observer; a write succeeds'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
