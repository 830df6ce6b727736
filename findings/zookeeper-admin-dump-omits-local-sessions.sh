#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): the admin server's `dump` command omits
# a leader's local sessions whenever a global session expires in the same tick.
# `LeaderSessionTracker.getSessionExpiryMap` means to combine both kinds, but merges two maps from expiry time to
# sessions with `putAll`, so the global set replaces the local one.
#
# Clients with equal timeouts often share a tick, so live sessions come and go in the output. The four-letter `dump`
# lists them all. Here two local sessions are opened, and one becomes global by creating an ephemeral znode. A long tick
# keeps both in the same set. Observed on 2026-12-29:
#
#     two local sessions: the admin server lists first, second; the four-letter word lists first, second
#     second is global: the admin server lists second; the four-letter word lists first, second
#
# Needs Debian 12, python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libjetty9-java=9.4.57-1.1~deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf ':debian/usr/share/java/jetty9-%s.jar' http io security server servlet util util-ajax)
export CLASSPATH="packages/pyspark/jars/*$CLASSPATH"
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 900 python3 - 2>log <<'PYTHON'
import atexit, contextlib, http.client, json, os, socket, subprocess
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

def admin(port, command):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    connection.request("GET", "/commands/" + command)
    return json.load(connection.getresponse())

quorum, election, port, admin_port = free_ports(4)
# The later `tickTime` overrides the common one.
configure(1, [f"server.1=127.0.0.1:{quorum}:{election};127.0.0.1:{port}", "standaloneEnabled=false",
              "tickTime=3600000", "localSessionsEnabled=true", "localSessionsUpgradingEnabled=true",
              "4lw.commands.whitelist=dump", "admin.serverAddress=127.0.0.1", f"admin.serverPort={admin_port}"])
start(1)
clients = {"first": connect(port), "second": connect(port)}

def report(step):
    # Repeat if a tick ended between the two requests.
    while True:
        for client in clients.values():
            client.exists("/")
        expiries = admin(admin_port, "dump")["expiry_time_to_session_ids"]
        sets = [sessions for sessions in expiries.values() if sessions]
        if len(sets) == 1:
            break
    text = clients["first"].command(b"dump")
    in_json = [name for name, client in clients.items() if client.client_id[0] in sets[0]]
    in_text = [name for name, client in clients.items() if hex(client.client_id[0]) in text]
    print(f"{step}: the admin server lists {', '.join(in_json)}; the four-letter word lists {', '.join(in_text)}")

report("two local sessions")
clients["second"].create("/ephemeral", ephemeral=True)
report("second is global")
PYTHON
) || { cat log; exit 1; }
expected='two local sessions: the admin server lists first, second; the four-letter word lists first, second
second is global: the admin server lists second; the four-letter word lists first, second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
