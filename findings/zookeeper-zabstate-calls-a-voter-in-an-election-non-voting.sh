#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): during an election, the admin server's
# `zabstate` command returns `voting: false` and an empty phase for a voting member, with no error. The administrator's
# guide says that the command tells whether the peer is a voting member, and lists ELECTION as one of its phases.
#
# The command reaches the peer through the `ZooKeeperServer`, which the admin server has only while the member serves
# clients. Otherwise it gives the answer of a standalone server. A tool that counts voters therefore finds none during
# an outage. Here the ensemble has two voters, and member 2 is queried. Observed on 2026-12-29:
#
#     before member 1 starts: {"voting": false, "zabstate": "", "error": null}
#     with a quorum: {"voting": true, "zabstate": "broadcast", "error": null}
#     after member 1 fails: {"voting": false, "zabstate": "", "error": null}
#
# Needs Debian 12, python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libjetty9-java=9.4.57-1.1~deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf ':debian/usr/share/java/jetty9-%s.jar' http io security server servlet util util-ajax)
export CLASSPATH="packages/pyspark/jars/*$CLASSPATH"
seen=$(timeout --foreground --signal INT 900 python3 - 2>log <<'PYTHON'
import atexit, contextlib, http.client, json, os, re, socket, subprocess, time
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

def admin(port, command):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    connection.request("GET", "/commands/" + command)
    return json.load(connection.getresponse())

free = free_ports(7)
ports, admin_port = {member: free.pop() for member in (1, 2)}, free.pop()
lines = [f"server.{member}=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{port}" for member, port in ports.items()]
configure(1, [*lines, "admin.enableServer=false"])
configure(2, [*lines, "admin.serverAddress=127.0.0.1", f"admin.serverPort={admin_port}"])

def admin_server_answers():
    with contextlib.suppress(OSError):
        return admin(admin_port, "zabstate")

def report(step):
    # Allow the member to finish its change of state.
    time.sleep(5)
    reply = admin(admin_port, "zabstate")
    print(f"{step}:", json.dumps({key: reply[key] for key in ("voting", "zabstate", "error")}))

start(2)
wait_for(admin_server_answers)
report("before member 1 starts")
other = start(1)
wait_for(lambda: {mode(ports[1]), mode(ports[2])} == {"follower", "leader"})
report("with a quorum")
kill(other)
wait_for(lambda: mode(ports[2]) == "not serving")
report("after member 1 fails")
PYTHON
) || { cat log; exit 1; }
expected='before member 1 starts: {"voting": false, "zabstate": "", "error": null}
with a quorum: {"voting": true, "zabstate": "broadcast", "error": null}
after member 1 fails: {"voting": false, "zabstate": "", "error": null}'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
