#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `delete(path, version, recursive=True)` deletes the znode and its
# subtree even if the version does not match. The documentation of `delete` lists BadVersionError for a mismatch, and
# makes no exception for a recursive call. A conditional delete therefore discards another client's update.
#
# `delete` does not pass the version to its recursive helper, which deletes each znode unconditionally. In each case,
# one client reads version 0, a second client updates the znode, and the first client deletes with version 0. The
# control case is not recursive. Observed on 2027-01-04:
#
#     recursive=False, children: 0: version 1, expected 0: BadVersionError; znode exists: True
#     recursive=True, children: 0: version 1, expected 0: no error; znode exists: False
#     recursive=True, children: 2: version 1, expected 0: no error; znode exists: False
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 >log 2>&1 || { cat log; exit 1; }
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    kazoo==2.11.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))
cleaner, writer = (KazooClient(f"127.0.0.1:{port}", timeout=60) for _ in range(2))
cleaner.start(300)
writer.start(300)

for recursive, children in (False, 0), (True, 0), (True, 2):
    path = writer.create("/job-", b"finished", sequence=True)
    for child in range(children):
        writer.create(f"{path}/task-{child}")
    expected = cleaner.get(path)[1].version
    current = writer.set(path, b"restarted").version
    try:
        cleaner.delete(path, version=expected, recursive=recursive)
        result = "no error"
    except BadVersionError:
        result = "BadVersionError"
    print(f"recursive={recursive}, children: {children}: version {current}, expected {expected}: {result};",
          f"znode exists: {writer.exists(path) is not None}")
PYTHON
) || { cat log; exit 1; }
expected='recursive=False, children: 0: version 1, expected 0: BadVersionError; znode exists: True
recursive=True, children: 0: version 1, expected 0: no error; znode exists: False
recursive=True, children: 2: version 1, expected 0: no error; znode exists: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
