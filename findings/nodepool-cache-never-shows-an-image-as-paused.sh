#!/usr/bin/env bash
# Nodepool 11.0.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `dib_image_list` reports a paused image as `paused` without the
# cache, as the command line uses it, but as `ready` with the cache, as the launcher's web endpoint uses it. The cache
# has code to track the pause flag.
#
# The flag is set on a cached image object. An image's znode has no data, and the cache treats a znode without data as
# deleted, so that object never exists. This script stores a second build after the pause, and waits for it to appear in
# the cache, to show that the cache is not merely late. Observed on 2026-12-29:
#
#     nodepool 11.0.0: without the cache: paused, paused
#     nodepool 11.0.0: with the cache: ready, ready
#     nodepool 11.0.0: images: 1; cached: 0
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
from nodepool import status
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

def store_build():
    build = zk.ImageBuild()
    build.state = zk.READY
    direct.storeBuild("debian", build)

direct, cached = connect(False), connect(True)
store_build()
direct.setImagePaused("debian", True)
store_build()
while len(cached.getCachedBuilds()) < 2:
    time.sleep(0.1)
for name, client in ("without", direct), ("with", cached):
    rows, _ = status.dib_image_list(client)
    print(f"nodepool {version('nodepool')}: {name} the cache: {', '.join(row['state'] for row in rows)}")
print(f"nodepool {version('nodepool')}: images: {len(cached.getImageNames())}; cached: {len(cached.getCachedImages())}")
PYTHON
) || { cat log; exit 1; }
expected='nodepool 11.0.0: without the cache: paused, paused
nodepool 11.0.0: with the cache: ready, ready
nodepool 11.0.0: images: 1; cached: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
