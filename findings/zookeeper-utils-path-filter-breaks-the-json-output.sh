#!/usr/bin/env bash
# zookeeper-utils 0.0.3 (PyPI) with files of ZooKeeper 3.8.0 (Debian): with `--path-include`, the output of
# `parse-snapshot` is no longer JSON. The README recommends piping this command into jq, and its help recommends the
# filter for snapshots with mixed data formats.
#
# The function that matches paths prints a line of debugging output for every comparison, and those lines go to standard
# output before the document. Observed on 2026-12-28:
#
#     zookeeper-utils 0.0.3: without a filter: exit status 0, valid JSON
#     zookeeper-utils 0.0.3: with a filter: exit status 0, invalid JSON that starts with: checking if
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages zookeeper-utils==0.0.3 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, socket, subprocess, sys
from kazoo.client import KazooClient

def utils(*arguments):
    return subprocess.run([sys.executable, "packages/bin/zookeeper-utils", *arguments], capture_output=True, text=True)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for label, options in [("without", []), ("with", ["--path-include", "/zookeeper/quota"])]:
    result = utils("parse-snapshot", "data/version-2/snapshot.0", *options)
    try:
        json.loads(result.stdout)
        outcome = "valid JSON"
    except ValueError:
        outcome = "invalid JSON that starts with: " + " ".join(result.stdout.split()[:2])
    print(f"zookeeper-utils 0.0.3: {label} a filter: exit status {result.returncode}, {outcome}")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper-utils 0.0.3: without a filter: exit status 0, valid JSON
zookeeper-utils 0.0.3: with a filter: exit status 0, invalid JSON that starts with: checking if'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
