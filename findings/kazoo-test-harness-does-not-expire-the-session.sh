#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `KazooTestHarness.expire_session` is documented to force ZooKeeper to
# expire the client's session, but the session stays open on the server. Its ephemeral znodes remain until the session
# timeout, so a failover test sees a state that a real expiry cannot produce: the client has been notified that its
# session is lost, and its lock is still taken.
#
# The method only raises the error inside the client, which then opens a second session. The script gives the harness a
# client of a standalone server, because the harness's own cluster listens on all interfaces. Observed on 2026-12-30:
#
#     states: LOST, CONNECTED; the client has a new session: True
#     the old session still owns its ephemeral znode: True
#     another client acquires the lock: False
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

python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    kazoo==2.11.0 pyjks==20.0.0 pyOpenSSL==24.2.1
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, threading
from kazoo.client import KazooClient
from kazoo.testing import KazooTestHarness

def connect():
    client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(300)
    return client

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
harness, rival, states = KazooTestHarness(), connect(), []
harness.client = connect()
session = harness.client.client_id[0]
harness.client.create("/member", ephemeral=True)
assert harness.client.Lock("/lock").acquire()
harness.client.add_listener(states.append)
harness.expire_session(threading.Event)
print(f"states: {', '.join(states)}; the client has a new session: {harness.client.client_id[0] != session}")
member = rival.exists("/member")
print(f"the old session still owns its ephemeral znode: {member is not None and member.ephemeralOwner == session}")
print(f"another client acquires the lock: {rival.Lock('/lock').acquire(blocking=False)}")
PYTHON
) || { cat log; exit 1; }
expected='states: LOST, CONNECTED; the client has a new session: True
the old session still owns its ephemeral znode: True
another client acquires the lock: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
