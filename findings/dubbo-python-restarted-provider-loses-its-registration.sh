#!/usr/bin/env bash
# apache-dubbo 3.0.0b1 (PyPI) on ZooKeeper 3.8.0 (Debian): if a provider registers while the session of its previous
# process is still open, the registration succeeds and then disappears with that session. This is the sequence after a
# crash and a restart within the session timeout. The new provider stays connected, but consumers cannot discover it.
#
# The znode's name is the provider's URL, which is the same after a restart. `register` finds the old ephemeral znode and
# only sets its data, so the old session still owns it. Here the old session is closed instead of left to expire. In the
# control case, it ends before the new provider registers. Observed on 2026-12-29:
#
#     apache-dubbo 3.0.0b1: control: providers after the restart: 1; without the old session: 1
#     apache-dubbo 3.0.0b1: overlap: providers after the restart: 1; without the old session: 0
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
import atexit, socket, subprocess
from importlib.metadata import version
from dubbo.configs import RegistryConfig, ServiceConfig
from dubbo.proxy.handlers import RpcServiceHandler
from dubbo.registry.zookeeper.zk_registry import ZookeeperRegistryFactory
from kazoo.client import KazooClient

def register():
    # `Server.start` makes these calls before it opens its port.
    registry = ZookeeperRegistryFactory().get_registry(RegistryConfig.from_url(f"zookeeper://127.0.0.1:{port}").to_url())
    registry.register(ServiceConfig(RpcServiceHandler(case, []), host="127.0.0.1", port=50051).to_url())
    return registry

def count_providers():
    return len(observer.get_children(f"/dubbo/{case}/providers"))

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
for case in ["control", "overlap"]:
    old = register()
    if case == "control":
        old.destroy()
    new = register()
    after_restart = count_providers()
    old.destroy()
    assert new.is_available()
    print(f"apache-dubbo {version('apache-dubbo')}: {case}: providers after the restart: {after_restart}; without the old session: {count_providers()}")
    new.destroy()
PYTHON
) || { cat log; exit 1; }
expected='apache-dubbo 3.0.0b1: control: providers after the restart: 1; without the old session: 1
apache-dubbo 3.0.0b1: overlap: providers after the restart: 1; without the old session: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
