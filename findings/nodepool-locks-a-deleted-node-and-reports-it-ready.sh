#!/usr/bin/env bash
# Nodepool 11.0.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `lockNode` succeeds for a node that another client has deleted,
# and the node object still has the state `ready`. The method is documented to guarantee the latest state after a
# successful lock. The request handler relies on that: it locks a node, checks the state, and stores the node with its
# allocation. The same steps here bring the deleted node back.
#
# The lock is below the node's znode, so Kazoo creates that znode again, with empty data. Nodepool treats empty data as
# an update without fields. In the control case, the other client only changes the state. Observed on 2026-12-29:
#
#     nodepool 11.0.0: marked as deleting: state after lockNode: deleting; stored: deleting, allocated to None
#     nodepool 11.0.0: deleted: state after lockNode: ready; stored: ready, allocated to request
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
import atexit, socket, subprocess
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

launcher, other = connect(False), connect(False)
for action in "marked as deleting", "deleted":
    node = zk.Node()
    node.state = zk.READY
    launcher.storeNode(node)
    copy = other.getNode(node.id)
    other.lockNode(copy)
    copy.state = zk.DELETING
    other.storeNode(copy)
    if action == "deleted":
        other.deleteNode(copy)
        assert node.id not in other.getNodes()
    else:
        other.unlockNode(copy)
    launcher.lockNode(node, blocking=False)
    if node.state == zk.READY:
        node.allocated_to = "request"
        launcher.storeNode(node)
    launcher.unlockNode(node)
    stored = other.getNode(node.id)
    print(f"nodepool {version('nodepool')}: {action}: state after lockNode: {node.state};",
          f"stored: {stored.state}, allocated to {stored.allocated_to}")
PYTHON
) || { cat log; exit 1; }
expected='nodepool 11.0.0: marked as deleting: state after lockNode: deleting; stored: deleting, allocated to None
nodepool 11.0.0: deleted: state after lockNode: ready; stored: ready, allocated to request'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
