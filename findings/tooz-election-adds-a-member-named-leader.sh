#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its ZooKeeper driver, on ZooKeeper 3.8.0 (Debian): once a group has had an election,
# `get_members` lists a member `leader` that never joined. The driver stores the election's lock among the members'
# znodes.
#
# That member remains after all real members have left, so the group cannot be deleted. Observed on 2026-12-25:
#
#     tooz 9.2.0: members before the election: worker
#     tooz 9.2.0: members after the election: leader worker
#     tooz 9.2.0: members after the worker has left: leader
#     tooz 9.2.0: delete_group raises GroupNotEmpty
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages tooz==9.2.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from importlib.metadata import version
from tooz import ToozError, coordination

def show(when):
    print(f"{name}: members {when}:", b" ".join(sorted(worker.get_members(b"group").get())).decode())

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
name = "tooz " + version("tooz")
worker = coordination.get_coordinator(f"zookeeper://127.0.0.1:{port}?timeout=300", b"worker")
worker.start()
worker.join_group_create(b"group")
show("before the election")
worker.watch_elected_as_leader(b"group", lambda event: None)
worker.run_watchers()
show("after the election")
worker.stand_down_group_leader(b"group")
worker.leave_group(b"group").get()
show("after the worker has left")
try:
    worker.delete_group(b"group").get()
except ToozError as error:
    print(f"{name}: delete_group raises {type(error).__name__}")
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: members before the election: worker
tooz 9.2.0: members after the election: leader worker
tooz 9.2.0: members after the worker has left: leader
tooz 9.2.0: delete_group raises GroupNotEmpty'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
