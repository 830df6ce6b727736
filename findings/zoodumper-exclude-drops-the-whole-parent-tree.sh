#!/usr/bin/env bash
# zoodumper 0.1 (PyPI) on ZooKeeper 3.8.0 (Debian): `dump --exclude /shop/cache` leaves all of `/shop` out of the
# backup, and also the unrelated znode `/cache`. The command reports success. The option is documented as a
# comma-separated list of branches to exclude.
#
# zoodumper never splits the list. It skips every znode whose path is a substring of the option, which is true of each
# ancestor of an excluded branch. The control case excludes a top-level branch. The output omits `/zookeeper`. Observed
# on 2026-12-29:
#
#     zoodumper 0.1: --exclude /logs: exit code 0; saved: /cache /shop /shop/cache /shop/orders
#     zoodumper 0.1: --exclude /shop/cache: exit code 0; saved: /logs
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages zoodumper==0.1 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, socket, subprocess, sys
from importlib.metadata import version
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
for path in ["/cache", "/logs", "/shop", "/shop/cache", "/shop/orders"]:
    observer.create(path, b"data")
for branch in ["/logs", "/shop/cache"]:
    command = [sys.executable, "packages/bin/zoodumper", "dump", "--server", "127.0.0.1", "--port", str(port), "--exclude", branch]
    code = subprocess.run(command, stdout=2).returncode
    with open("127.0.0.1.zk.json") as file:
        paths = [path for path in json.load(file) if not path.startswith("/zookeeper")]
    print(f"zoodumper {version('zoodumper')}: --exclude {branch}: exit code {code}; saved: {' '.join(paths)}")
PYTHON
) || { cat log; exit 1; }
expected='zoodumper 0.1: --exclude /logs: exit code 0; saved: /cache /shop /shop/cache /shop/orders
zoodumper 0.1: --exclude /shop/cache: exit code 0; saved: /logs'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
