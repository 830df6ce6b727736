#!/usr/bin/env bash
# durabledict 0.9.4 (PyPI) on ZooKeeper 3.8.0 (Debian): while one client inserts a key into a ZookeeperDict, reads of
# other keys by other clients can raise DecodingError. If the writer stops at that point, the reads keep failing, and so
# does opening the dictionary. The class documents that updates are atomic and have no partial results.
#
# An insert creates an empty znode and then sets its data. Readers reload and decode every key when the children change.
# This script stops the writer's client between the two requests. It uses its own JSON encoding, because the default
# encoding does not run on Python 3.11. Observed on 2026-12-29:
#
#     durabledict 0.9.4: before the insert: rate is 25
#     durabledict 0.9.4: after the unfinished insert, same reader: DecodingError
#     durabledict 0.9.4: after the unfinished insert, new reader: DecodingError
#
# Needs Debian 12, python3 (3.11) with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    durabledict==0.9.4 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
from importlib.metadata import version
from durabledict import ZookeeperDict
from durabledict.encoding import DecodingError, JSONEncoding
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionClosedError

class JSONBytes(JSONEncoding):
    encoder = staticmethod(lambda value: json.dumps(value).encode())

class InterruptedClient(KazooClient):
    def set(self, *args):
        self.stop()
        return super().set(*args)

def open_dict(client_class=KazooClient):
    client = client_class(f"127.0.0.1:{port}", timeout=60)
    client.start(300)
    return ZookeeperDict("/settings", client, encoding=JSONBytes)

def report(when, read):
    try:
        outcome = f"rate is {read()}"
    except DecodingError:
        outcome = "DecodingError"
    print(f"durabledict {version('durabledict')}: {when}: {outcome}")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
open_dict()["rate"] = 25
reader = open_dict()
report("before the insert", lambda: reader["rate"])
with contextlib.suppress(ConnectionClosedError):
    open_dict(InterruptedClient)["language"] = "en"
time.sleep(2)
report("after the unfinished insert, same reader", lambda: reader["rate"])
report("after the unfinished insert, new reader", lambda: open_dict()["rate"])
PYTHON
) || { cat log; exit 1; }
expected='durabledict 0.9.4: before the insert: rate is 25
durabledict 0.9.4: after the unfinished insert, same reader: DecodingError
durabledict 0.9.4: after the unfinished insert, new reader: DecodingError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
