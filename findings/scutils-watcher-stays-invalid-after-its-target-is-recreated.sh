#!/usr/bin/env bash
# scutils 1.2.0 (PyPI) with Python 2.7 (conda-forge) on ZooKeeper 3.8.0 (Debian): in pointer mode, a ZookeeperWatcher
# follows a znode that contains the path of the configuration. If the configuration is deleted and created again, the
# watcher stays invalid and reports no more changes, even if the pointer is written again. The class is documented to
# watch both znodes, and to call its handlers when the content changes.
#
# The failed read leaves no watch, and a pointer with an unchanged value is not followed again. The watcher recovers
# when the pointer names another path. Observed on 2026-12-29:
#
#     scutils 1.2.0: changed to v2: valid: True; received: v1, v2
#     scutils 1.2.0: deleted: valid: False; received: v1, v2
#     scutils 1.2.0: created as v3, changed to v4: valid: False; received: v1, v2
#     scutils 1.2.0: pointer written again: valid: False; received: v1, v2
#     scutils 1.2.0: pointer moved to v5: valid: True; received: v1, v2, v5
#
# Needs Debian 12 on amd64, python3 (3.11) with pip, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/python" --channel conda-forge python=2.7.15 future=0.18.2 \
    >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target old \
    scutils==1.2.0 kazoo==2.8.0 six==1.17.0
cat >finding.py <<'PYTHON'
import sys, time
from kazoo.client import KazooClient
from scutils.zookeeper_watcher import ZookeeperWatcher

def report(step, until=lambda: True):
    while not until():
        time.sleep(0.1)
    time.sleep(3)
    print("scutils 1.2.0: %s: valid: %s; received: %s" % (step, watcher.is_valid(), ", ".join(values)))

writer = KazooClient(sys.argv[1], timeout=60)
writer.start(300)
writer.create("/config", b"v1")
writer.create("/pointer", b"/config")
values = []
watcher = ZookeeperWatcher(sys.argv[1], "/pointer", config_handler=values.append, pointer=True)
writer.set("/config", b"v2")
report("changed to v2", lambda: "v2" in values)
writer.delete("/config")
report("deleted", lambda: not watcher.is_valid())
writer.create("/config", b"v3")
writer.set("/config", b"v4")
report("created as v3, changed to v4")
writer.set("/pointer", b"/config")
report("pointer written again")
writer.create("/other", b"v5")
writer.set("/pointer", b"/other")
report("pointer moved to v5", watcher.is_valid)
watcher.close()
writer.stop()
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
KazooClient(f"127.0.0.1:{port}", timeout=60).start(300)
subprocess.run(["python/bin/python", "finding.py", f"127.0.0.1:{port}"], env={"PYTHONPATH": "old"}, check=True)
PYTHON
) || { cat log; exit 1; }
expected='scutils 1.2.0: changed to v2: valid: True; received: v1, v2
scutils 1.2.0: deleted: valid: False; received: v1, v2
scutils 1.2.0: created as v3, changed to v4: valid: False; received: v1, v2
scutils 1.2.0: pointer written again: valid: False; received: v1, v2
scutils 1.2.0: pointer moved to v5: valid: True; received: v1, v2, v5'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
