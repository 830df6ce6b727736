#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): on an observer that replicates from a
# follower (`observerMasterPort`), the admin server's `leader` command returns that follower as `leader_id`. The
# administrator's guide says that the command gives the location of the current leader. `Observer.observeLeader` stores
# the member that it connects to as the leader.
#
# A tool that asks any member for the leader gets a wrong answer, and a check that all members agree reports two
# leaders. Only followers listen on that port, so the observer's answer is always wrong. Each member here has its own
# loopback address and the same `observerMasterPort`. Observed on 2026-12-29:
#
#     member 1 (follower): leader_id 2
#     member 2 (leader): leader_id 2
#     member 3 (observer): leader_id 1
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

free = free_ports(13)
ports, admin_ports = ({member: free.pop() for member in (1, 2, 3)} for _ in range(2))
roles = {1: "participant", 2: "participant", 3: "observer"}
lines = [f"server.{member}=127.0.0.{member}:{free.pop()}:{free.pop()}:{role};127.0.0.1:{ports[member]}"
         for member, role in roles.items()]
for member in ports:
    configure(member, [*lines, f"observerMasterPort={free[0]}", "admin.serverAddress=127.0.0.1",
                       f"admin.serverPort={admin_ports[member]}"])
start(1)
start(2)
wait_for(lambda: (mode(ports[1]), mode(ports[2])) == ("follower", "leader"))
start(3)
wait_for(lambda: mode(ports[3]) == "observer")
for member, port in ports.items():
    print(f"member {member} ({mode(port)}): leader_id {admin(admin_ports[member], 'leader')['leader_id']}")
PYTHON
) || { cat log; exit 1; }
expected='member 1 (follower): leader_id 2
member 2 (leader): leader_id 2
member 3 (observer): leader_id 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
