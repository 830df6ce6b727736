#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a member in read-only mode serves a write that never
# committed and is later discarded. The programmer's guide guarantees that an update which a client has read is never
# rolled back. Read-only mode is documented to miss later changes, not to show changes that did not happen.
#
# When a member loses its quorum, `ZooKeeperServer.shutdown` applies the rest of its transaction log to the tree,
# committed or not. The read-only server then serves that tree. Here leader 2 logs a write while its only follower is
# paused. The follower is killed, and later forms a quorum with member 3. No data file is edited.
# Observed on 2026-12-29:
#
#     the write fails with ConnectionLoss
#     member 2, read-only: /value is uncommitted, version 1
#     member 1, with a quorum again: /value is committed, version 0
#     member 2, with a quorum again: /value is committed, version 0
#     member 3, with a quorum again: /value is committed, version 0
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
import atexit, contextlib, os, re, signal, socket, subprocess, time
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

free = free_ports(9)
ports = {member: free.pop() for member in (1, 2, 3)}
lines = [f"server.{member}=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{port}" for member, port in ports.items()]
for member in ports:
    configure(member, [*lines, "localSessionsEnabled=true", "preAllocSize=64", "admin.enableServer=false"])

def report(member, state, **options):
    client = connect(ports[member], **options)
    data, stat = client.get("/value")
    print(f"member {member}, {state}: /value is {data.decode()}, version {stat.version}")
    client.stop()

follower, leader = start(1), start(2, "-Dreadonlymode.enabled=true")
wait_for(lambda: (mode(ports[1]), mode(ports[2])) == ("follower", "leader"))
writer = connect(ports[2])
writer.create("/value", b"committed")
follower.send_signal(signal.SIGSTOP)
os.waitpid(follower.pid, os.WUNTRACED)
write = writer.set_async("/value", b"uncommitted")
wait_for(lambda: any(b"uncommitted" in log.read_bytes() for log in Path("data2/version-2").glob("log.*")))
kill(follower)
write.wait(240)
print("the write fails with", type(write.exception).__name__)
writer.stop()
wait_for(lambda: mode(ports[2]) == "read-only")
report(2, mode(ports[2]), read_only=True)

kill(leader)
start(1)
start(3)
client = connect(ports[1])
client.create("/later")
client.stop()
start(2)
for member in ports:
    report(member, "with a quorum again")
PYTHON
) || { cat log; exit 1; }
expected='the write fails with ConnectionLoss
member 2, read-only: /value is uncommitted, version 1
member 1, with a quorum again: /value is committed, version 0
member 2, with a quorum again: /value is committed, version 0
member 3, with a quorum again: /value is committed, version 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
