#!/usr/bin/env bash
# serviceprovider 1.7, a Python provider for Ranger's service discovery, with Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0
# (Debian): after `stop`, the ephemeral znode of the service remains and still says "healthy". The module lists the
# removal of ephemeral znodes by closing the connection among its features.
#
# `stop`, the only public way to shut the provider down, ends the thread that updates the znode, but leaves the Kazoo
# client running. Observed on 2026-12-30:
#
#     running: healthy
#     after stop and more than the session timeout: healthy
#     after the Kazoo client is stopped by hand: not registered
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
    serviceprovider==1.7 kazoo==2.11.0 requests==2.32.3 urllib3==2.2.3 idna==3.10 certifi==2024.8.30 \
    charset-normalizer==3.4.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, logging, socket, subprocess, time
from kazoo.client import KazooClient
from serviceprovider import RangerServiceProvider
from serviceprovider.ranger_models import ClusterDetails, ServiceDetails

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
    file.write("minSessionTimeout=20000\n")
start_server()

def report(when):
    status = json.loads(zk.get(path)[0])["healthcheckStatus"] if zk.exists(path) else "not registered"
    print(f"{when}: {status}")

zk = KazooClient(address, timeout=60)
zk.start(300)
service = ServiceDetails(host="localhost", port=8080, environment="test", namespace="shop", service_name="cart")
path = service.get_path()
provider = RangerServiceProvider(ClusterDetails(address, 1), service, logger=logging.getLogger())
provider.start()
while not zk.exists(path):
    time.sleep(0.2)
report("running")
provider.stop()
time.sleep(30)  # The session timeout is 20 s.
report("after stop and more than the session timeout")
provider.ranger_client.zk.stop()
report("after the Kazoo client is stopped by hand")
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='running: healthy
after stop and more than the session timeout: healthy
after the Kazoo client is stopped by hand: not registered'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
