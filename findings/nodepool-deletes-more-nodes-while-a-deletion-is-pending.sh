#!/usr/bin/env bash
# Nodepool 11.0.0 (PyPI) on ZooKeeper 3.8.0 (Debian): each call of `deleteOldestUnusedNode` marks another ready node for
# deletion. The method is documented to do nothing while the pool has a node whose deletion began less than five minutes
# ago. The request handler calls it each time it finds that the quota is exhausted.
#
# The check divides the node's `state_time` by 1000, although Nodepool stores that time in seconds, so every deletion
# appears to be decades old. Observed on 2026-12-29:
#
#     nodepool 11.0.0: call 1 returns True; nodes: deleting, ready, ready
#     nodepool 11.0.0: call 2 returns True; nodes: deleting, deleting, ready
#     nodepool 11.0.0: call 3 returns True; nodes: deleting, deleting, deleting
#
# Needs Debian 12, python3 (3.11) with pip, openssl, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libnetty-java=1:4.1.48-7+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper netty-{buffer,codec,common,handler,resolver,transport{,-native-{epoll,unix-common}}})
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    nodepool==11.0.0 kazoo==2.9.0 six==1.17.0 PyYAML==6.0.5 prettytable==0.7.2 paramiko==5.1.0 bcrypt==5.1.0 \
    cryptography==51.0.1 cffi==2.1.1 pynacl==1.6.2 invoke==3.0.3
# Nodepool only connects with TLS.
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
    -keyout key.pem -out certificate.pem 2>log
cat key.pem certificate.pem >identity.pem
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from importlib.metadata import version
from nodepool.zk import ZooKeeperClient, zookeeper as zk

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"""dataDir=data
secureClientPortAddress=127.0.0.1
secureClientPort={port}
admin.enableServer=false
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.location=identity.pem
ssl.trustStore.location=certificate.pem
""")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)

def connect(enable_cache):
    client = ZooKeeperClient(f"127.0.0.1:{port}", timeout=60, tls_cert="certificate.pem", tls_key="key.pem",
                             tls_ca="certificate.pem")
    client.connect()
    atexit.register(client.disconnect)
    return zk.ZooKeeper(client, enable_cache=enable_cache)

launcher = connect(False)
for _ in range(3):
    node = zk.Node()
    node.state, node.provider, node.pool = zk.READY, "cloud", "main"
    launcher.storeNode(node)
start = time.monotonic()
for call in 1, 2, 3:
    result = launcher.deleteOldestUnusedNode("cloud", "main")
    states = ", ".join(launcher.getNode(name).state for name in sorted(launcher.getNodes()))
    print(f"nodepool {version('nodepool')}: call {call} returns {result}; nodes: {states}")
assert time.monotonic() - start < 300
PYTHON
) || { cat log; exit 1; }
expected='nodepool 11.0.0: call 1 returns True; nodes: deleting, ready, ready
nodepool 11.0.0: call 2 returns True; nodes: deleting, deleting, ready
nodepool 11.0.0: call 3 returns True; nodes: deleting, deleting, deleting'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
