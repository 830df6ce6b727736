#!/usr/bin/env bash
# zk-shell 1.3.4 with Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): in a recursive `cp` of a partly consumed queue, a
# new entry is delivered before the older ones, and further puts fail with NodeExistsError. The help of `cp` shows its
# use for backups and does not mention sequential znodes. The command prints no warning, and `diff` finds no difference.
#
# ZooKeeper takes the sequence number from the number of children ever created under the parent. `cp` keeps the names of
# the children, but does not advance that counter past them. A failed create does not advance it either, so a retry
# fails on the same name. The script puts a to e, consumes three entries and copies the queue. It then puts f, g and h
# into each queue, and drains it. Observed on 2027-01-04:
#
#     diff: Branches are equal.
#     /original: puts: ok ok ok; delivered: d e f g h
#     /copy: puts: ok NodeExistsError NodeExistsError; delivered: f d e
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
    zk-shell==1.3.4 xcmd==0.0.4 kazoo==2.11.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys
from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError

def shell(command):
    result = subprocess.run([sys.executable, "packages/bin/zk-shell", f"127.0.0.1:{port}", "--run-once", command],
                            env={**os.environ, "HOME": os.getcwd()}, capture_output=True, text=True, check=True)
    return (result.stdout + result.stderr).strip()

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)

def put(queue, entry):
    try:
        queue.put(entry.encode())
        return "ok"
    except NodeExistsError:
        return "NodeExistsError"

queue = client.Queue("/original")
for entry in "abcde":
    queue.put(entry.encode())
assert [queue.get() for _ in range(3)] == [b"a", b"b", b"c"]
output = shell("cp /original /copy true")
assert output.startswith("Copying took") and "\n" not in output, output
print("diff:", shell("diff /original /copy"))
for path in "/original", "/copy":
    queue = client.Queue(path)
    results = " ".join(put(queue, entry) for entry in "fgh")
    print(f"{path}: puts: {results}; delivered:", *(entry.decode() for entry in iter(queue.get, None)))
PYTHON
) || { cat log; exit 1; }
expected='diff: Branches are equal.
/original: puts: ok ok ok; delivered: d e f g h
/copy: puts: ok NodeExistsError NodeExistsError; delivered: f d e'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
