#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its ZooKeeper driver, on ZooKeeper 3.8.0 (Debian): if a coordinator already watches a group,
# and a member leaves between its last `run_watchers` and its `join_partitioned_group`, then `run_watchers` raises
# UnknownNode, again and again. Each call also reports the same departure to the application's callback.
#
# The new Partitioner builds its hash ring from the current members, but its callbacks get the changes since the
# coordinator's older list. It fails to remove a member that it never had, and the exception keeps that list from being
# updated. Observed on 2026-12-28:
#
#     tooz 9.2.0: call 1: run_watchers raises UnknownNode; departures reported: 1
#     tooz 9.2.0: call 2: run_watchers raises UnknownNode; departures reported: 2
#     tooz 9.2.0: call 3: run_watchers raises UnknownNode; departures reported: 3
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
import atexit, socket, subprocess, time
from importlib.metadata import version
from tooz import coordination

def report(line):
    print(f"tooz {version('tooz')}: {line}")

def connect(member):
    coordinator = coordination.get_coordinator(f"zookeeper://127.0.0.1:{port}?timeout=60", member)
    coordinator.start()
    return coordinator

def main():
    old, new = connect(b"old"), connect(b"new")
    old.join_group_create(b"workers")
    departures = []
    new.watch_leave_group(b"workers", departures.append)
    old.leave_group(b"workers").get()
    new.join_partitioned_group(b"workers")
    for call in 1, 2, 3:
        try:
            new.run_watchers()
            outcome = "returns"
        except Exception as error:
            outcome = f"raises {type(error).__name__}"
        report(f"call {call}: run_watchers {outcome}; departures reported: {len(departures)}")

def is_serving():
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(b"srvr")
            return b"Mode:" in connection.makefile("rb").read()
    except OSError:
        return False

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
command = ["java", "-Xmx256m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(command, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
main()
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: call 1: run_watchers raises UnknownNode; departures reported: 1
tooz 9.2.0: call 2: run_watchers raises UnknownNode; departures reported: 2
tooz 9.2.0: call 3: run_watchers raises UnknownNode; departures reported: 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
