#!/usr/bin/env bash
# kafka-utils 4.1.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `ZK.get_brokers` can return the name of a broker's listener as
# the broker's host. Whether it does depends on the first letter of that name, which the operator is free to choose.
#
# If the `host` field of a registration is null, the library parses the first endpoint instead. Its regular expression
# lists the listener names in square brackets, so it accepts any name that starts with one of their letters. For other
# names, the optional prefix is skipped and the name matches as the host. The script writes the registrations itself.
# Observed on 2026-12-30:
#
#     SSL://kafka1.example:9093 -> host kafka1.example
#     EXTERNAL://kafka1.example:9093 -> host kafka1.example
#     CLIENT://kafka1.example:9093 -> host CLIENT
#     BROKER://kafka1.example:9093 -> host BROKER
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    kafka-utils==4.1.0 kafka-python==1.4.7 kazoo==2.11.0 PyYAML==6.0.2 typing_extensions==4.12.2
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, socket, subprocess
from kafka_utils.util.config import ClusterConfig
from kafka_utils.util.zookeeper import ZK
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
zk = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
zk.start(300)
for number, listener in enumerate(["SSL", "EXTERNAL", "CLIENT", "BROKER"]):
    registration = {"version": 4, "host": None, "port": -1, "jmx_port": -1, "timestamp": "1700000000000",
                    "endpoints": [f"{listener}://kafka1.example:9093"], "listener_security_protocol_map": {listener: "SSL"}}
    zk.create(f"/brokers/ids/{number}", json.dumps(registration).encode(), ephemeral=True, makepath=True)
with ZK(ClusterConfig("demo", "demo", [], f"127.0.0.1:{port}")) as cluster:
    for _, broker in sorted(cluster.get_brokers().items()):
        print(f"{broker['endpoints'][0]} -> host {broker['host']}")
PYTHON
) || { cat log; exit 1; }
expected='SSL://kafka1.example:9093 -> host kafka1.example
EXTERNAL://kafka1.example:9093 -> host kafka1.example
CLIENT://kafka1.example:9093 -> host CLIENT
BROKER://kafka1.example:9093 -> host BROKER'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
