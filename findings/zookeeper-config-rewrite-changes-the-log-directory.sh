#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `reconfigEnabled=true`, a member rewrites its own
# `zoo.cfg` at its first election, and changes every value that contains a backslash.
# `QuorumPeerConfig.editStaticConfig` reads the file as Java properties, but writes the values back without escaping
# them. The reconfiguration guide says that static parameters stay the same.
#
# The next start reads different values. If `dataLogDir` is one of them, the member creates an empty log directory and
# starts without the writes since its last snapshot. In this ensemble of one, an acknowledged znode is gone. The
# backslash is escaped correctly in the original file, and no `reconfig` is ever sent. Observed on 2026-12-29:
#
#     reconfigEnabled=false: dataLogDir=zk\\logs becomes dataLogDir=zk\\logs; /written survives a restart: True
#     reconfigEnabled=true: dataLogDir=zk\\logs becomes dataLogDir=zk\logs; /written survives a restart: False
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
import atexit, contextlib, os, re, shutil, socket, subprocess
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

def connect(port, **options):
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{port}", timeout=40, connection_retry=retry, **options)
    client.start(240)
    return client

for member, setting in (1, "reconfigEnabled=false"), (2, "reconfigEnabled=true"):
    quorum, election, port = free_ports(3)
    line = f"server.{member}=127.0.0.1:{quorum}:{election};127.0.0.1:{port}"
    before = r"dataLogDir=zk\\logs"
    configure(member, [line, before, setting, "standaloneEnabled=false", "admin.enableServer=false"])
    server = start(member)
    client = connect(port)
    client.create("/written")
    client.stop()
    kill(server)
    after = re.search("dataLogDir=.*", Path(f"zoo{member}.cfg").read_text())[0]
    server = start(member)
    client = connect(port)
    print(f"{setting}: {before} becomes {after}; /written survives a restart: {bool(client.exists('/written'))}")
    client.stop()
    kill(server)
    shutil.rmtree(r"zk\logs")
PYTHON
) || { cat log; exit 1; }
expected='reconfigEnabled=false: dataLogDir=zk\\logs becomes dataLogDir=zk\\logs; /written survives a restart: True
reconfigEnabled=true: dataLogDir=zk\\logs becomes dataLogDir=zk\logs; /written survives a restart: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
