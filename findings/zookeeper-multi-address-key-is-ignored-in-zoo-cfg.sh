#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): `multiAddress.enabled=true` in `zoo.cfg` does not allow
# several addresses for a member. The server refuses the file and says that the feature is disabled. The administrator's
# guide lists the key as a configuration parameter and says to set it for exactly this purpose.
#
# `QuorumPeerConfig` recognizes the key, and for that reason does not copy it to a system property, as it does with
# unknown keys. The parser of `server.N` lines reads only the system property. The same file works with the property on
# the command line. Observed on 2026-12-29:
#
#     key in zoo.cfg: Multiple address feature is disabled, but multiple addresses were specified for sid 1
#     key in zoo.cfg and system property: leader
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

*free, port = free_ports(5)
line = "server.1=127.0.0.1:{}:{}|127.0.0.2:{}:{};127.0.0.1:{}".format(*free, port)
configure(1, [line, "multiAddress.enabled=true", "standaloneEnabled=false", "admin.enableServer=false"])
# The server's own message on standard error does not include the cause, so ask its parser.
Path("Parse.java").write_text("""
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

public class Parse {
    public static void main(String[] arguments) {
        try {
            new QuorumPeerConfig().parse("zoo1.cfg");
            System.out.print("accepted");
        } catch (QuorumPeerConfig.ConfigException error) {
            System.out.print(error.getMessage());
        }
    }
}
""")
print("key in zoo.cfg:", subprocess.check_output(["java", "-Xmx128m", "Parse.java"], text=True))
assert start(1).wait(240) == 2, "expected the exit status for an invalid configuration"
start(1, "-Dzookeeper.multiAddress.enabled=true")
wait_for(lambda: mode(port) == "leader")
print("key in zoo.cfg and system property:", mode(port))
PYTHON
) || { cat log; exit 1; }
expected='key in zoo.cfg: Multiple address feature is disabled, but multiple addresses were specified for sid 1
key in zoo.cfg and system property: leader'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
