#!/usr/bin/env bash
# pysolr 3.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `ZooKeeper.getRandomURL`, which selects the server for each request
# of `SolrCloud`, keeps selecting a Solr node after its session has ended and it has left `/live_nodes`.
#
# Solr's Javadoc for `Replica.State.ACTIVE` says that a crashed node's replica may stay active in the stored state, so a
# client must also check `/live_nodes`. pysolr watches that znode but never uses the result. No Solr server runs here: the
# script writes the znodes that pysolr reads. Observed on 2026-12-29:
#
#     pysolr 3.11.0: live nodes: solr-1:8983_solr
#     pysolr 3.11.0: selected: http://solr-1:8983/solr/books http://solr-2:8983/solr/books
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages pysolr==3.11.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, socket, subprocess, time
from importlib.metadata import version
import pysolr
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
crashed = KazooClient(f"127.0.0.1:{port}", timeout=60)
crashed.start(300)
replicas = {}
for host, session in [("solr-1", observer), ("solr-2", crashed)]:
    session.create(f"/live_nodes/{host}:8983_solr", ephemeral=True, makepath=True)
    replicas[host] = {"node_name": f"{host}:8983_solr", "base_url": f"http://{host}:8983/solr", "state": "active"}
replicas["solr-1"]["leader"] = "true"
state = {"books": {"shards": {"shard1": {"state": "active", "replicas": replicas}}}}
observer.create("/collections/books/state.json", json.dumps(state).encode(), makepath=True)
cluster = pysolr.ZooKeeper(f"127.0.0.1:{port}", timeout=60)
crashed.stop()
while len(cluster.liveNodes) == 2:
    time.sleep(0.1)
print(f"pysolr {version('pysolr')}: live nodes:", *cluster.liveNodes)
print(f"pysolr {version('pysolr')}: selected:", *sorted({cluster.getRandomURL("books") for _ in range(200)}))
PYTHON
) || { cat log; exit 1; }
expected='pysolr 3.11.0: live nodes: solr-1:8983_solr
pysolr 3.11.0: selected: http://solr-1:8983/solr/books http://solr-2:8983/solr/books'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
