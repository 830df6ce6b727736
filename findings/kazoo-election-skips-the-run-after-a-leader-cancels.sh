#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if `Election.cancel` is called while the contender is the leader, the
# next `run` of the same object returns at once without calling the leader function, although there is no other contender.
# Kazoo documents that `run` blocks until the contender is cancelled or has been the leader, and nobody cancels that
# second run.
#
# `cancel` sets a flag in the lock, and only a failed `acquire` clears it. Semaphore has the same flag, but clears it at
# the start of `acquire`. In this script, the leader function of the first run calls `cancel`. Observed on 2026-12-28:
#
#     kazoo 2.11.0: run 1 called the leader function: True
#     kazoo 2.11.0: run 2 called the leader function: False
#     kazoo 2.11.0: run 3 called the leader function: True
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
election = client.Election("/election")
terms = []

def lead(number):
    terms.append(number)
    if number == 1:
        election.cancel()

for number in [1, 2, 3]:
    election.run(lead, number)
    print(f"kazoo {__version__}: run {number} called the leader function: {number in terms}")
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: run 1 called the leader function: True
kazoo 2.11.0: run 2 called the leader function: False
kazoo 2.11.0: run 3 called the leader function: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
