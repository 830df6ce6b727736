#!/usr/bin/env bash
# zookeeper-utils 0.0.3 (PyPI) with files of ZooKeeper 3.8.0 (Debian): `parse-log`, `transaction-ranges` and
# `is-restorable` all fail on a transaction log once it contains a single setACL. The last two only need the zxids, which
# are in the header of every transaction.
#
# The parser raises an error for each transaction type that it does not decode, although it has the length of the record,
# and all three commands use it. Observed on 2026-12-28:
#
#     zookeeper-utils 0.0.3: before setACL, parse-log succeeds
#     zookeeper-utils 0.0.3: before setACL, transaction-ranges succeeds
#     zookeeper-utils 0.0.3: before setACL, is-restorable succeeds
#     zookeeper-utils 0.0.3: after setACL, parse-log fails with ValueError: Unknown Tx type 7!
#     zookeeper-utils 0.0.3: after setACL, transaction-ranges fails with ValueError: Unknown Tx type 7!
#     zookeeper-utils 0.0.3: after setACL, is-restorable fails with ValueError: Unknown Tx type 7!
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
import atexit, socket, subprocess, sys
from kazoo.client import KazooClient
from kazoo.security import make_acl

def utils(*arguments):
    return subprocess.run([sys.executable, "packages/bin/zookeeper-utils", *arguments], capture_output=True, text=True)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
def check(label):
    for arguments in [["parse-log", "data/version-2/log.1"], ["transaction-ranges", "data/version-2"],
                      ["is-restorable", "--logdir", "data/version-2", "data/version-2/snapshot.0"]]:
        result = utils(*arguments)
        outcome = "fails with " + result.stderr.splitlines()[-1] if result.returncode else "succeeds"
        print(f"zookeeper-utils 0.0.3: {label}, {arguments[0]} {outcome}")

client.create("/app")
check("before setACL")
client.set_acls("/app", [make_acl("world", "anyone", read=True)])
check("after setACL")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper-utils 0.0.3: before setACL, parse-log succeeds
zookeeper-utils 0.0.3: before setACL, transaction-ranges succeeds
zookeeper-utils 0.0.3: before setACL, is-restorable succeeds
zookeeper-utils 0.0.3: after setACL, parse-log fails with ValueError: Unknown Tx type 7!
zookeeper-utils 0.0.3: after setACL, transaction-ranges fails with ValueError: Unknown Tx type 7!
zookeeper-utils 0.0.3: after setACL, is-restorable fails with ValueError: Unknown Tx type 7!'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
