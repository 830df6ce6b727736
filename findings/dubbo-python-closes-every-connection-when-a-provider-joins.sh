#!/usr/bin/env bash
# apache-dubbo 3.0.0b1 (PyPI) on ZooKeeper 3.8.0 (Debian): when a provider registers, a consumer closes its connection
# to an existing provider whose registration has not changed, and opens a new one.
#
# `RegistryDirectory.notify` has a branch that keeps the connection of a known URL, but it looks for the URL among the
# dictionary's items instead of its keys, so the branch never runs. The providers here are HTTP/2 stubs, and the
# consumer makes no calls. Observed on 2026-12-29:
#
#     apache-dubbo 3.0.0b1: with one provider, its connection is closed: False
#     apache-dubbo 3.0.0b1: after a second provider registers, the connection to the first is closed: True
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    apache-dubbo==3.0.0b1 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from importlib.metadata import version
from dubbo import Dubbo
from dubbo.configs import ReferenceConfig, RegistryConfig, ServiceConfig
from dubbo.proxy.handlers import RpcServiceHandler
from dubbo.registry.zookeeper.zk_registry import ZookeeperRegistryFactory
from h2.config import H2Configuration
from h2.connection import H2Connection
from kazoo.client import KazooClient

def add_provider():
    listener = socket.create_server(("127.0.0.1", 0))
    listener.settimeout(60)
    registry.register(ServiceConfig(RpcServiceHandler("service", []), host="127.0.0.1", port=listener.getsockname()[1]).to_url())
    return listener

def is_closed(connection):
    # Answers HTTP/2 pings, because the consumer also closes a connection that misses a heartbeat.
    connection.settimeout(0.5)
    deadline = time.monotonic() + 20
    while time.monotonic() < deadline:
        try:
            data = connection.recv(4096)
            if not data:
                return True
            http2.receive_data(data)
            connection.sendall(http2.data_to_send())
        except TimeoutError:
            pass
    return False

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
config = RegistryConfig.from_url(f"zookeeper://127.0.0.1:{port}")
registry = ZookeeperRegistryFactory().get_registry(config.to_url())
first = add_provider()
consumer = Dubbo(registry_config=config).create_client(ReferenceConfig(protocol="tri", service="service"))
original, _ = first.accept()
http2 = H2Connection(H2Configuration(client_side=False))
http2.initiate_connection()
prefix = f"apache-dubbo {version('apache-dubbo')}"
print(f"{prefix}: with one provider, its connection is closed: {is_closed(original)}")
second = add_provider()
print(f"{prefix}: after a second provider registers, the connection to the first is closed: {is_closed(original)}")
# The consumer has opened a new connection to the same provider.
first.accept()
PYTHON
) || { cat log; exit 1; }
expected='apache-dubbo 3.0.0b1: with one provider, its connection is closed: False
apache-dubbo 3.0.0b1: after a second provider registers, the connection to the first is closed: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
