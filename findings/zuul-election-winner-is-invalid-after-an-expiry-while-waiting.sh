#!/usr/bin/env bash
# Zuul 14.3.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a candidate's session expires while it waits in a
# SessionAwareElection, it later wins with a new session, but `is_still_valid` returns False from the start of its term.
# The method is meant to detect that a leader has lost its lock, and this leader owns the lock's only znode. Zuul's
# timer driver calls the method when a periodic trigger fires, and on False it discards that trigger and resigns.
#
# `run` clears the expiry flag before it waits. Kazoo's lock queues again after an expiry, and the flag stays set.
# Zuul's SessionAwareLock clears its flag after it has acquired the lock. Observed on 2026-12-29:
#
#     zuul 14.3.0: session kept while waiting: the winner owns the lock: True, is_still_valid: True
#     zuul 14.3.0: session expired while waiting: the winner owns the lock: True, is_still_valid: False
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
    zuul==14.3.0 kazoo==2.11.0 mmh3==5.1.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from kazoo.client import KazooClient
from zuul.zk import ZooKeeperClient
from zuul.zk.election import SessionAwareElection

def connect():
    client = ZooKeeperClient(f"127.0.0.1:{port}", timeout=60)
    client.connect()
    return client.client

def owners():
    stats = [first.exists(f"{path}/{name}") for name in first.get_children(path)]
    return [stat.ephemeralOwner for stat in stats if stat]

def wait_until_queued(old_session=None):
    while not (session := second.client_id) or session[0] == old_session or session[0] not in owners():
        time.sleep(0.05)

def lead():
    return f"owns the lock: {owners() == [second.client_id[0]]}, is_still_valid: {election.is_still_valid()}"

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
first, second = connect(), connect()
for fate in "kept", "expired":
    path = "/" + fate
    election = SessionAwareElection(second, path)
    results = []
    with ThreadPoolExecutor() as pool, first.Lock(path):
        term = pool.submit(election.run, lambda: results.append(lead()))
        wait_until_queued()
        if fate == "expired":
            # Closing the session from another connection makes the server report it as expired.
            session = second.client_id
            while (current := second.client_id) is None or current == session:
                if current:
                    closer = KazooClient(f"127.0.0.1:{port}", client_id=session)
                    closer.start(300)
                    closer.stop()
                time.sleep(2)
            wait_until_queued(session[0])
    term.result()
    print(f"zuul {version('zuul')}: session {fate} while waiting: the winner {results[0]}")
PYTHON
) || { cat log; exit 1; }
expected='zuul 14.3.0: session kept while waiting: the winner owns the lock: True, is_still_valid: True
zuul 14.3.0: session expired while waiting: the winner owns the lock: True, is_still_valid: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
