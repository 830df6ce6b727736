#!/usr/bin/env bash
# distconfig3 1.0.1 (PyPI) on ZooKeeper 3.8.0 (Debian): if one `Proxy` has loaded configurations from two znodes, a
# write to either znode replaces the contents of both. Here the configuration of the database silently gets the address
# of the cache, although its znode has not changed.
#
# `get_config` takes a path, but the backend keeps one list of listeners for all paths and sends each update to all of
# them. The control case uses a separate `Proxy` for each path. Observed on 2026-12-29:
#
#     distconfig3 1.0.1: separate proxy: cache host: cache-2; database host: database-1
#     distconfig3 1.0.1: shared proxy: cache host: cache-2; database host: cache-2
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages distconfig3==1.0.1 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, collections.abc, socket, subprocess, threading
from importlib.metadata import version

# distconfig3 uses this alias, which Python 3.10 removed.
collections.Mapping = collections.abc.Mapping
from distconfig import Proxy
from kazoo.client import KazooClient

def new_proxy():
    return Proxy.configure("distconfig.backends.zookeeper.ZooKeeperBackend", client=observer)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
for case, (first, second) in {"separate": [new_proxy(), new_proxy()], "shared": [new_proxy()] * 2}.items():
    observer.create(f"/{case}/database", b'{"host": "database-1"}', makepath=True)
    observer.create(f"/{case}/cache", b'{"host": "cache-1"}')
    database, cache = first.get_config(f"/{case}/database"), second.get_config(f"/{case}/cache")
    # Listeners run in the order of registration, so this one runs last.
    updated = threading.Event()
    second.backend.add_listener(lambda data: updated.set())
    observer.set(f"/{case}/cache", b'{"host": "cache-2"}')
    assert updated.wait(120)
    print(f"distconfig3 {version('distconfig3')}: {case} proxy: cache host: {cache['host']}; database host: {database['host']}")
PYTHON
) || { cat log; exit 1; }
expected='distconfig3 1.0.1: separate proxy: cache host: cache-2; database host: database-1
distconfig3 1.0.1: shared proxy: cache host: cache-2; database host: cache-2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
