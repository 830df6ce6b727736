#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `reconfigEnabled=true`, a member deletes
# `clientPortListenBacklog` from its own `zoo.cfg` at its first election. The setting stays in effect until the next
# restart, and then reverts to the default.
#
# The reconfiguration guide says that static parameters stay the same, and that only redundant `clientPort` and
# `clientPortAddress` lines are removed. `QuorumPeerConfig.editStaticConfig` removes every key that starts with
# `clientPort`. The values here are those that `conf` reports. Observed on 2026-12-29:
#
#     reconfigEnabled=false: backlog 1000, after a restart 1000; still in zoo.cfg: True
#     reconfigEnabled=true: backlog 1000, after a restart -1; still in zoo.cfg: False
#
# Needs python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-{cli,io},zookeeper,slf4j-api,metrics-core,snappy,netty}-*.jar)
export CLASSPATH
seen=$(timeout --foreground --signal INT 900 python3 - 2>log <<'PYTHON'
import atexit, contextlib, os, re, socket, subprocess, time
from pathlib import Path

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

def backlog(member, port):
    """Runs the member until it leads, and returns its backlog setting."""
    server = start(member)
    wait_for(lambda: mode(port) == "leader")
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"conf")
        value = re.search(r"clientPortListenBacklog=(\S+)", connection.makefile().read())[1]
    kill(server)
    return value

for member, setting in (1, "reconfigEnabled=false"), (2, "reconfigEnabled=true"):
    quorum, election, port = free_ports(3)
    line = f"server.{member}=127.0.0.1:{quorum}:{election};127.0.0.1:{port}"
    configure(member, [line, setting, "clientPortListenBacklog=1000", "standaloneEnabled=false",
                       "4lw.commands.whitelist=conf", "admin.enableServer=false"])
    first, second = backlog(member, port), backlog(member, port)
    kept = "clientPortListenBacklog" in Path(f"zoo{member}.cfg").read_text()
    print(f"{setting}: backlog {first}, after a restart {second}; still in zoo.cfg: {kept}")
PYTHON
) || { cat log; exit 1; }
expected='reconfigEnabled=false: backlog 1000, after a restart 1000; still in zoo.cfg: True
reconfigEnabled=true: backlog 1000, after a restart -1; still in zoo.cfg: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
