#!/usr/bin/env bash
# TaskFlow 6.5.0 (PyPI) on ZooKeeper 3.8.0 (Debian): the ZooKeeper jobboard yields its jobs from the lowest priority to
# the highest. Conductors claim jobs in this order, so an urgent job is claimed last. The documentation of `iterjobs`
# says that higher priorities should come first, although it lets a back end choose its order.
#
# The ZooKeeper back end does sort by priority, but a job with a higher priority compares as greater, and the sort is
# ascending. Observed on 2026-12-29:
#
#     taskflow 6.5.0: posted: NORMAL VERY_HIGH LOW HIGH VERY_LOW
#     taskflow 6.5.0: iterjobs: VERY_LOW LOW NORMAL HIGH VERY_HIGH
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages taskflow==6.5.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from importlib.metadata import version
from kazoo.client import KazooClient
from taskflow.jobs import backends

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
# TaskFlow reads the server version with `envi`.
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n4lw.commands.whitelist=envi\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
board = backends.fetch("demo", {"board": "zookeeper", "hosts": f"127.0.0.1:{port}", "path": "/taskflow/jobs"})
board.connect(timeout=300)
priorities = ["NORMAL", "VERY_HIGH", "LOW", "HIGH", "VERY_LOW"]
for priority in priorities:
    board.post(priority, priority=priority)
print(f"taskflow {version('taskflow')}: posted:", *priorities)
print(f"taskflow {version('taskflow')}: iterjobs:", *(job.priority.value for job in board.iterjobs(ensure_fresh=True)))
board.close()
PYTHON
) || { cat log; exit 1; }
expected='taskflow 6.5.0: posted: NORMAL VERY_HIGH LOW HIGH VERY_LOW
taskflow 6.5.0: iterjobs: VERY_LOW LOW NORMAL HIGH VERY_HIGH'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
