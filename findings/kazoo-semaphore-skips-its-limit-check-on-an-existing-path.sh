#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the znode of a Semaphore was created in advance, clients with
# different values of `max_leases` are all accepted. Kazoo documents that it stores the limit in that znode, and that
# `acquire` raises ValueError on a mismatch.
#
# The limit is only written by a client that creates the znode, and empty data is not checked. So after an `ensure_path`,
# the limit is never stored, and a client with a limit of 1 shares the semaphore with a second holder. Observed on
# 2026-12-28:
#
#     kazoo 2.11.0: /new stores b'1'; a client with a limit of 2 gets ValueError; holders: 1
#     kazoo 2.11.0: /existing stores b''; a client with a limit of 2 gets True; holders: 2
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
client.ensure_path("/existing")
for path in ["/new", "/existing"]:
    first = client.Semaphore(path, max_leases=1)
    first.acquire()
    try:
        result = client.Semaphore(path, max_leases=2).acquire(blocking=False)
    except ValueError:
        result = "ValueError"
    print(f"kazoo {__version__}: {path} stores {client.get(path)[0]}; a client with a limit of 2 gets {result};",
          f"holders: {len(first.lease_holders())}")
PYTHON
) || { cat log; exit 1; }
expected="kazoo 2.11.0: /new stores b'1'; a client with a limit of 2 gets ValueError; holders: 1
kazoo 2.11.0: /existing stores b''; a client with a limit of 2 gets True; holders: 2"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
