#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): on a TLS connection, `server_version` and `command` raise
# AttributeError, although requests for znodes work. Both calls work with Kazoo 2.10.0, the control case.
#
# `command` opens a second connection for the four-letter word, and 2.11.0 passes the server's port number as its TLS
# host name. A health check that sends `ruok` therefore fails after the upgrade. Observed on 2026-12-31:
#
#     kazoo 2.10.0: get_children returns zookeeper
#     kazoo 2.10.0: command returns imok
#     kazoo 2.10.0: server_version returns (3, 8, 0)
#     kazoo 2.11.0: get_children returns zookeeper
#     kazoo 2.11.0: command raises AttributeError
#     kazoo 2.11.0: server_version raises AttributeError
#
# Needs Debian 12, python3 with pip, openssl, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libnetty-java=1:4.1.48-7+deb12u2 \
    libjctools-java=2.0.2-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper jctools-core netty-{buffer,codec,common,handler,resolver,transport} \
    netty-transport-native-{epoll,unix-common})
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target previous kazoo==2.10.0
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
    -keyout key.pem -out cert.pem 2>log
cat key.pem cert.pem >identity.pem
cat >check.py <<'PYTHON'
import sys
from kazoo.client import KazooClient
from kazoo.version import __version__

client = KazooClient(f"127.0.0.1:{sys.argv[1]}", 60, use_ssl=True, ca="cert.pem", certfile="cert.pem",
                     keyfile="key.pem")
client.start(120)
print(f"kazoo {__version__}: get_children returns", *client.get_children("/"))
for call in client.command, client.server_version:
    try:
        outcome = f"returns {call()}"
    except Exception as error:
        outcome = f"raises {type(error).__name__}"
    print(f"kazoo {__version__}: {call.__name__} {outcome}")
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

port = free_port()
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nsecureClientPortAddress=127.0.0.1\nsecureClientPort={port}\n")
    file.write("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n")
    file.write("ssl.keyStore.location=identity.pem\nssl.trustStore.location=cert.pem\n")
    file.write("admin.enableServer=false\n4lw.commands.whitelist=ruok,envi\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
for packages in "previous", "packages":
    subprocess.run([sys.executable, "check.py", str(port)], env=os.environ | {"PYTHONPATH": packages}, check=True)
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.10.0: get_children returns zookeeper
kazoo 2.10.0: command returns imok
kazoo 2.10.0: server_version returns (3, 8, 0)
kazoo 2.11.0: get_children returns zookeeper
kazoo 2.11.0: command raises AttributeError
kazoo 2.11.0: server_version raises AttributeError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
