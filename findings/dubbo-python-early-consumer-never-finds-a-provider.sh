#!/usr/bin/env bash
# apache-dubbo 3.0.0b1 (PyPI) on ZooKeeper 3.8.0 (Debian): a consumer that subscribes to a service before its first
# provider has ever registered is not notified of that provider. `subscribe` raises no error, and subscribing again on
# the same registry does not help. Service discovery should not depend on which side is deployed first.
#
# `subscribe` starts Kazoo's `ChildrenWatch` without creating the `providers` znode, and that watch stops silently if
# its znode is missing. The registry caches the stopped watch and adds later listeners to it. In the control case, the
# empty `providers` znode already exists. Observed on 2026-12-29:
#
#     apache-dubbo 3.0.0b1: control: first listener: [50051, 50052]; second listener: [50051, 50052]
#     apache-dubbo 3.0.0b1: new-service: first listener: []; second listener: []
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
import atexit, socket, subprocess, threading
from importlib.metadata import version
from dubbo.configs import RegistryConfig, ServiceConfig
from dubbo.proxy.handlers import RpcServiceHandler
from dubbo.registry import NotifyListener
from dubbo.registry.zookeeper.zk_registry import ZookeeperRegistryFactory
from kazoo.client import KazooClient

class Listener(NotifyListener):
    ports = []

    def notify(self, urls):
        self.ports = sorted(url.port for url in urls)
        if urls and "marker" in urls[0].parameters.values():
            handled.set()

def connect():
    return ZookeeperRegistryFactory().get_registry(RegistryConfig.from_url(f"zookeeper://127.0.0.1:{port}").to_url())

def service(name, port):
    return ServiceConfig(RpcServiceHandler(name, []), host="127.0.0.1", port=port).to_url()

def register(name, port):
    provider.register(service(name, port))
    # Kazoo runs watch callbacks in order, so all earlier events have been handled when the marker's event arrives.
    handled.clear()
    provider.register(service("marker", next(marker_ports)))
    assert handled.wait(120)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
handled, marker_ports = threading.Event(), iter(range(1, 10))
consumer, provider = connect(), connect()
for name in ["marker", "control"]:
    observer.ensure_path(f"/dubbo/{name}/providers")
consumer.subscribe(service("marker", 1), Listener())
for case in ["control", "new-service"]:
    first, second = Listener(), Listener()
    consumer.subscribe(service(case, 1), first)
    register(case, 50051)
    consumer.subscribe(service(case, 1), second)
    register(case, 50052)
    assert len(observer.get_children(f"/dubbo/{case}/providers")) == 2
    print(f"apache-dubbo {version('apache-dubbo')}: {case}: first listener: {first.ports}; second listener: {second.ports}")
PYTHON
) || { cat log; exit 1; }
expected='apache-dubbo 3.0.0b1: control: first listener: [50051, 50052]; second listener: [50051, 50052]
apache-dubbo 3.0.0b1: new-service: first listener: []; second listener: []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
