#!/usr/bin/env bash
# solr-zkutil 1.1 with Kazoo 2.8.0 (PyPI) on ZooKeeper 3.8.0 (Debian): the health check for missing client watches
# passes if Solr is under a chroot, although the tool accepts a chroot in its connection string. The check is meant
# to report a client that watches some, but not all, of /aliases.json, /clusterprops.json and /clusterstate.json.
#
# The check looks for these three paths in the output of `wchp`, which lists paths with the chroot. It finds no watches,
# and treats the empty sets as consistent. In both cases, the client watches two of the three znodes.
# Observed on 2026-12-30:
#
#     watched: /aliases.json /clusterprops.json; errors: 2; client reported: True
#     watched: /solr/aliases.json /solr/clusterprops.json; errors: 0; client reported: False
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
import atexit, socket, subprocess, time
from kazoo.client import KazooClient
from solrzkutil.healthy import check_watch_sessions_clients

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
for chroot in ["", "/solr"]:
    solr, client = KazooClient(address + chroot, timeout=60), KazooClient(address + chroot, timeout=60)
    solr.start(300)
    client.start(300)
    solr.create("/live_nodes/solr1:8983_solr", ephemeral=True, makepath=True)
    for path in ["/aliases.json", "/clusterprops.json", "/clusterstate.json"]:
        solr.create(path, b"{}")
    for path in ["/aliases.json", "/clusterprops.json"]:
        client.get(path, watch=lambda event: None)
    watched = sorted(word for word in solr.command(b"wchp").split() if word.startswith("/"))
    errors = check_watch_sessions_clients(KazooClient(address + chroot))
    reported = any(str(client.client_id[0]) in error for error in errors)
    print("watched: %s; errors: %d; client reported: %s" % (" ".join(watched), len(errors), reported))
    client.stop()
    solr.stop()
PYTHON
) || { cat log; exit 1; }
expected='watched: /aliases.json /clusterprops.json; errors: 2; client reported: True
watched: /solr/aliases.json /solr/clusterprops.json; errors: 0; client reported: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
