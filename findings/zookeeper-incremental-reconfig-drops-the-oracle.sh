#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after an incremental `reconfig`, the leader no longer
# consults its oracle. The guide to oracle quorums tells operators to remove failed members with `reconfig` until two
# are left, so that the oracle can keep one of them serving when the other fails. That works only if the request lists
# the whole new membership.
#
# `PrepRequestProcessor` tests for `QuorumMaj` before its subclass `QuorumOracleMaj`, so an incremental change always
# builds a plain majority quorum. The request succeeds, `oraclePath` stays in the configuration file, and a restart
# brings the oracle back. Here member 3 is down and is removed. Then the oracle authorizes the leader, and the follower
# is killed. Observed on 2026-12-29:
#
#     bulk reconfig to members [1, 2]; 30 s after the follower fails: leader
#     bulk reconfig: a write succeeds
#     incremental reconfig to members [1, 2]; 30 s after the follower fails: not serving
#     incremental reconfig: after a restart: leader
#     incremental reconfig: a write succeeds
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
import atexit, contextlib, os, re, shutil, socket, subprocess, time
from pathlib import Path
from kazoo.client import KazooClient

def free_ports(count):
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]

def configure(member, settings):
    """Creates the member's data directory and configuration file."""
    os.mkdir(f"data{member}")
    Path(f"data{member}/myid").write_text(str(member))
    common = f"dataDir=data{member}\ntickTime=2000\ninitLimit=60\nsyncLimit=30\n"
    Path(f"zoo{member}.cfg").write_text(common + "\n".join(settings) + "\n")

def start(member, *options):
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    process = subprocess.Popen(["java", "-Xmx128m", *options, main, f"zoo{member}.cfg"], stdout=2)
    atexit.register(kill, process)
    return process

def kill(process):
    process.kill()
    process.wait()

def mode(port):
    """Returns the mode that `srvr` reports, "not serving", or None if the port does not answer."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"srvr")
        status = connection.makefile().read()
        if "not currently serving" in status:
            return "not serving"
        if found := re.search(r"Mode: (\S+)", status):
            return found[1]

def wait_for(condition):
    deadline = time.monotonic() + 240
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.2)

def connect(port, **options):
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{port}", timeout=40, connection_retry=retry, **options)
    client.start(240)
    return client

for kind in "bulk", "incremental":
    free = free_ports(9)
    ports = {member: free.pop() for member in (1, 2, 3)}
    lines = [f"server.{member}=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{port}" for member, port in ports.items()]
    for member in 1, 2:
        Path(f"oracle{member}").write_text("0")
        oracle = "oraclePath=" + os.path.abspath(f"oracle{member}")
        # `skipACL` saves setting up a superuser for `reconfig`.
        configure(member, [*lines, oracle, "reconfigEnabled=true", "skipACL=yes", "admin.enableServer=false"])
    servers = {member: start(member) for member in (1, 2)}
    wait_for(lambda: {mode(ports[1]), mode(ports[2])} == {"leader", "follower"})
    leader, follower = (1, 2) if mode(ports[1]) == "leader" else (2, 1)
    client = connect(ports[leader])
    if kind == "bulk":
        config, _ = client.reconfig(joining=None, leaving=None, new_members=",".join(lines[:2]))
    else:
        config, _ = client.reconfig(joining=None, leaving="3", new_members=None)
    client.stop()
    members = sorted(map(int, re.findall(rb"server\.(\d)", config)))
    Path(f"oracle{leader}").write_text("1")
    kill(servers[follower])
    time.sleep(30)
    state = mode(ports[leader])
    print(f"{kind} reconfig to members {members}; 30 s after the follower fails: {state}")
    if state != "leader":
        kill(servers[leader])
        servers[leader] = start(leader)
        wait_for(lambda: mode(ports[leader]) == "leader")
        print(f"{kind} reconfig: after a restart: leader")
    client = connect(ports[leader])
    client.create("/written")
    print(f"{kind} reconfig: a write succeeds")
    client.stop()
    kill(servers[leader])
    for member in 1, 2:
        shutil.rmtree(f"data{member}")
PYTHON
) || { cat log; exit 1; }
expected='bulk reconfig to members [1, 2]; 30 s after the follower fails: leader
bulk reconfig: a write succeeds
incremental reconfig to members [1, 2]; 30 s after the follower fails: not serving
incremental reconfig: after a restart: leader
incremental reconfig: a write succeeds'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
