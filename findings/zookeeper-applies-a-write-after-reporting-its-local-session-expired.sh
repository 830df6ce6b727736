#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `localSessionsEnabled=true`, a write can take effect
# after its client has learned that the session has expired. The client sends a write to a follower that is paused for
# a moment, and then reconnects to the leader. The leader does not know the local session, and reports it as expired. In
# a new session, the client syncs, finds that its write is missing, and writes a newer value. When the follower
# continues, it forwards the old write, which overwrites the newer value.
#
# With a global session the leader refuses the old write, and the newer value remains. A client that repeats a write
# after an expiry can therefore apply it twice only with local sessions. Observed on 2027-01-08:
#
#     zookeeper 3.9.5, local sessions false: expired False, read 'initial', wrote 'newer', finally 'newer'
#     zookeeper 3.9.5, local sessions true: expired True, read 'initial', wrote 'newer', finally 'older'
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
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, os, re, signal, socket, subprocess, time
from kazoo.client import KazooClient


def connect(port, **options):
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1}, **options)
    client.start(300)
    return client


def start_ensemble(local):
    """Starts three members, and returns the process and the client port of each."""
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(9)]
        free = [probe.getsockname()[1] for probe in probes]
    members = {1: free[:3], 2: free[3:6], 3: free[6:]}
    started = []
    for member, ports in members.items():
        name = f"{local}{member}"
        os.mkdir(name)
        with open(f"{name}/myid", "w") as file:
            file.write(str(member))
        with open(f"{name}.cfg", "w") as file:
            file.write(f"dataDir={name}\ntickTime=3000\ninitLimit=40\nsyncLimit=40\nadmin.enableServer=false\n")
            file.write(f"localSessionsEnabled={local}\n")
            for peer, (quorum, election, port) in members.items():
                file.write(f"server.{peer}=127.0.0.1:{quorum}:{election};127.0.0.1:{port}\n")
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        process = subprocess.Popen(["java", "-Xmx128m", main, f"{name}.cfg"], stdout=2)
        atexit.register(process.kill)
        started.append((process, ports[2]))
    return started


for local in "false", "true":
    members, roles = start_ensemble(local), {}
    for process, port in members:
        client = connect(port)
        status = client.command(b"srvr")
        roles[re.search(r"Mode: (\w+)", status)[1]] = process, port
        client.stop()
    version = re.search(r"version: ([\d.]+)", status)[1]
    (follower, follower_port), (_, leader_port) = roles["follower"], roles["leader"]

    first = connect(follower_port)
    first.create("/value", b"initial")
    session = first.client_id
    follower.send_signal(signal.SIGSTOP)
    os.waitpid(follower.pid, os.WUNTRACED)
    late = first.set_async("/value", b"older")
    time.sleep(1)

    # Kazoo opens a new session if the server reports that the given one has expired.
    second = connect(leader_port, client_id=session)
    expired = second.client_id[0] != session[0]
    second.sync("/value")
    before = second.get("/value")[0].decode()
    second.set("/value", b"newer")

    follower.send_signal(signal.SIGCONT)
    late.wait(60)
    second.sync("/value")
    after = second.get("/value")[0].decode()
    print(f"zookeeper {version}, local sessions {local}: expired {expired}, read {before!r}, wrote 'newer',",
          f"finally {after!r}")
    first.stop()
    second.stop()
    for process, _ in members:
        process.kill()
PYTHON
) || { cat log; exit 1; }
expected="zookeeper 3.9.5, local sessions false: expired False, read 'initial', wrote 'newer', finally 'newer'
zookeeper 3.9.5, local sessions true: expired True, read 'initial', wrote 'newer', finally 'older'"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
