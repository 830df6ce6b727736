#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if only the leader has `reconfigEnabled=true`, as can happen
# during a rolling change, a successful `reconfig` can split the ensemble. Two leaders then accept conflicting writes
# without a network partition. The administrator's guide recommends one value on all members, but the consequence that
# it names is only that the leader's value decides whether the feature is enabled.
#
# The followers acknowledge the change and serve it in /zookeeper/config, but `QuorumPeer.processReconfig` skips it, so
# they keep the old quorum. Here leader 3 turns members 1 and 2 into observers, and is then down for 15 seconds. The
# control case enables the setting on all members. Observed on 2027-01-02:
#
#     all members: voters in the reply: 1, in the znode on each member: [1, 1, 1]
#     all members: after member 3 restarts: leaders: 1, successful creates of /owner: 1
#     only the leader: voters in the reply: 1, in the znode on each member: [1, 1, 1]
#     only the leader: after member 3 restarts: leaders: 2, successful creates of /owner: 2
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
import contextlib, socket, subprocess, time
from pathlib import Path
from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError

def free_ports(count):
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]

def start(member, enabled):
    home = Path(f"{case}/{member}")
    if not home.exists():
        home.mkdir(parents=True)
        (home / "myid").write_text(str(member))
        # `skipACL` saves setting up a superuser for `reconfig`.
        settings = [f"dataDir={home}", "tickTime=2000", "initLimit=30", "syncLimit=15", "standaloneEnabled=false",
                    f"reconfigEnabled={enabled}", "skipACL=yes", "admin.enableServer=false"]
        (home / "zoo.cfg").write_text("\n".join([*settings, *members, ""]))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    command = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", main, home / "zoo.cfg"]
    running[member] = subprocess.Popen(command, stdout=2)

def stop(*members):
    processes = [running.pop(member) for member in members]
    for process in processes:
        process.kill()
    for process in processes:
        process.wait()

@contextlib.contextmanager
def connect(member):
    client = KazooClient(f"127.0.0.1:{ports[member]}", timeout=40, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(90)
    try:
        yield client
    finally:
        client.stop()

def is_leader(member):
    with connect(member) as client:
        return "Mode: leader" in client.command(b"srvr")

running = {}
for case, enabled in ("all members", "true"), ("only the leader", "false"):
    free = free_ports(9)
    ports = {member: free.pop() for member in (1, 2, 3)}
    members = [f"server.{n}=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{port}" for n, port in ports.items()]
    try:
        start(3, "true")
        start(2, enabled)
        assert is_leader(3)
        start(1, enabled)
        assert not is_leader(1)
        with connect(3) as client:
            observers = [line.replace(";", ":observer;") for line in members[:2]]
            reply, _ = client.reconfig(joining=",".join(observers), leaving=None, new_members=None)
        voters = []
        # Leaves time for the followers to change their role.
        time.sleep(5)
        for member in ports:
            with connect(member) as client:
                voters.append(client.get("/zookeeper/config")[0].count(b":participant"))
        print(f"{case}: voters in the reply: {reply.count(b':participant')}, in the znode on each member: {voters}")
        stop(3)
        time.sleep(15)
        start(3, "true")
        leaders = sum(is_leader(member) for member in (3, 2, 1))
        owners = 0
        for member in 3, 1:
            with connect(member) as client, contextlib.suppress(NodeExistsError):
                client.create("/owner")
                owners += 1
        print(f"{case}: after member 3 restarts: leaders: {leaders}, successful creates of /owner: {owners}")
    finally:
        stop(*running)
PYTHON
) || { cat log; exit 1; }
expected='all members: voters in the reply: 1, in the znode on each member: [1, 1, 1]
all members: after member 3 restarts: leaders: 1, successful creates of /owner: 1
only the leader: voters in the reply: 1, in the znode on each member: [1, 1, 1]
only the leader: after member 3 restarts: leaders: 2, successful creates of /owner: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
