#!/usr/bin/env bash
# solr-zkutil 1.1 with Kazoo 2.8.0 (PyPI) on ZooKeeper 3.8.0 (Debian): the `health` command cannot check the overseer
# election if a Solr host has a hyphen in its name. The check raises ValueError. The command prints the traceback, and
# then "NO ERRORS" for that check, even if the election has a defect that it reports for other host names.
#
# An election znode is named SESSION-HOST:PORT_solr-n_SEQUENCE, and the check splits the name at every hyphen. After an
# exception, the command prints the result of the previous check again. The script creates the znodes in the format that
# the check documents. In both cases, the live node and the election znode belong to different sessions.
# Observed on 2026-12-30:
#
#     solr1: not associated with any valid live_node
#     solr-1: ValueError; ERROR RUNNING; NO ERRORS
#
# Needs Debian 12 on amd64, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=3.6.15 pip >log 2>&1 ||
    { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    solr-zkutil==1.1 kazoo==2.8.0 six==1.16.0 colorama==0.4.5 pendulum==1.2.5 tzlocal==1.5.1 pytz==2022.7 \
    pytzdata==2020.1 python-dateutil==2.8.2 >log 2>&1 || { cat log; exit 1; }
seen=$(HOME=$folder PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, json, re, socket, subprocess, sys, time
from kazoo.client import KazooClient

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
    file.write("4lw.commands.whitelist=*\n")
start_server()
solr, other = KazooClient(address, timeout=60), KazooClient(address, timeout=60)
solr.start(300)
other.start(300)
for host in ["solr1", "solr-1"]:
    node = host + ":8983_solr"
    other.create("/live_nodes/" + node, ephemeral=True, makepath=True)
    member = solr.create("/overseer_elect/election/%d-%s-n_" % (solr.client_id[0], node), ephemeral=True,
                         sequence=True, makepath=True)
    solr.create("/overseer_elect/leader", json.dumps({"id": member.split("/")[-1]}).encode(), ephemeral=True)
    output = subprocess.check_output([sys.executable, "packages/bin/solr-zkutil", "health", "-z", address]).decode()
    print(output, file=sys.stderr)
    section = output.split("RUNNING: check_overseer_election")[1]
    phrases = re.findall("ValueError|ERROR RUNNING|NO ERRORS|not associated with any valid live_node", section)
    print(host + ": " + "; ".join(phrases))
    solr.delete("/overseer_elect", recursive=True)
    solr.delete("/live_nodes", recursive=True)
solr.stop()
other.stop()
PYTHON
) || { cat log; exit 1; }
expected='solr1: not associated with any valid live_node
solr-1: ValueError; ERROR RUNNING; NO ERRORS'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
