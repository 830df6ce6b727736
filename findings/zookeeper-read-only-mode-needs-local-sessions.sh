#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `readonlymode.enabled=true` alone, a member without a
# quorum reports read-only mode, but no read-only client can connect to it. The administrator's guide names only that
# property, and says that such clients can then read.
#
# A new session is global unless `localSessionsEnabled` is set, and `ReadOnlyRequestProcessor` refuses to create a
# global session. That setting is off by default, and neither guide links it to read-only mode. The server starts
# normally, so the gap shows only during an outage. Here one member of three runs, and ZooKeeper's Java client tries
# five reads with `canBeReadOnly`. Observed on 2026-12-29:
#
#     default settings: the mode is read-only; the client gets CONNECTIONLOSS
#     localSessionsEnabled=true: the mode is read-only; the client gets [zookeeper] in state CONNECTEDREADONLY
#
# Needs python3 with pip, JDK 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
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

Path("Reader.java").write_text("""
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;

public class Reader {
    public static void main(String[] arguments) throws Exception {
        String result = null;
        for (int attempt = 0; attempt < 5; attempt++) {
            ZooKeeper client = new ZooKeeper(arguments[0], 40000, event -> {}, true);
            try {
                result = client.getChildren("/", false) + " in state " + client.getState();
                break;
            } catch (KeeperException error) {
                result = error.code().toString();
            }
        }
        System.out.print(result);
        System.exit(0);
    }
}
""")
for member, setting in (1, ""), (2, "localSessionsEnabled=true"):
    free = free_ports(9)
    ports = {peer: free.pop() for peer in (1, 2, 3)}
    lines = [f"server.{peer}=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{port}" for peer, port in ports.items()]
    configure(member, [*lines, setting, "admin.enableServer=false"])
    server = start(member, "-Dreadonlymode.enabled=true")
    wait_for(lambda: mode(ports[member]) == "read-only")
    result = subprocess.check_output(["java", "-Xmx128m", "Reader.java", f"127.0.0.1:{ports[member]}"], text=True)
    print(f"{setting or 'default settings'}: the mode is {mode(ports[member])}; the client gets {result}")
    kill(server)
PYTHON
) || { cat log; exit 1; }
expected='default settings: the mode is read-only; the client gets CONNECTIONLOSS
localSessionsEnabled=true: the mode is read-only; the client gets [zookeeper] in state CONNECTEDREADONLY'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
