#!/usr/bin/env bash
# zk-shell 1.3.4 (PyPI) on ZooKeeper 3.8.0 (Debian): if the destination of `mirror` has an extra znode named `worker#2`,
# the command deletes `worker` instead, which it has just copied, and keeps `worker#2`. It reports success. The help says
# that the destination is made to look the same as the source.
#
# The command appends each child's name to a zk:// URL and parses the result, so it drops the part of the name from a `#`
# or a `?` onwards. Both characters are valid in the name of a znode. Observed on 2026-12-28:
#
#     zk-shell 1.3.4: before: source ['worker'], destination ['worker', 'worker#2']
#     zk-shell 1.3.4: mirror exits with 0 and prints: Mirroring took
#     zk-shell 1.3.4: after: source ['worker'], destination ['worker#2']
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages zk-shell==1.3.4 xcmd==0.0.4 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys
from kazoo.client import KazooClient

def shell(command):
    result = subprocess.run([sys.executable, "packages/bin/zk-shell", f"127.0.0.1:{port}", "--run-once", command],
                            env={**os.environ, "HOME": os.getcwd()}, capture_output=True, text=True)
    return result.returncode, (result.stdout + result.stderr).strip()

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
def show(label):
    print(f"zk-shell 1.3.4: {label}: source {client.get_children('/source')}, destination {sorted(client.get_children('/copy'))}")

for path in ["/source/worker", "/copy/worker", "/copy/worker#2"]:
    client.create(path, b"data", makepath=True)
show("before")
status, output = shell("mirror /source /copy false false true")
print(f"zk-shell 1.3.4: mirror exits with {status} and prints:", *output.split()[:2])
show("after")
PYTHON
) || { cat log; exit 1; }
expected="zk-shell 1.3.4: before: source ['worker'], destination ['worker', 'worker#2']
zk-shell 1.3.4: mirror exits with 0 and prints: Mirroring took
zk-shell 1.3.4: after: source ['worker'], destination ['worker#2']"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
