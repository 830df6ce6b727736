#!/usr/bin/env bash
# Patroni 4.1.5 (PyPI) on ZooKeeper 3.8.0 (Debian): if a leader's session expires between `get_cluster` and
# `update_leader`, the update deletes the lock that another member has acquired since, creates its own, and reports
# success. Patroni's DCS interface requires a compare-and-swap for this update, and a true result means that PostgreSQL
# may keep running as the primary.
#
# After a reconnect, the ZooKeeper back end sees that the lock that it read earlier belongs to a different session, and
# deletes the znode without reading it again. The successor's next update also succeeds if it uses the state that it
# read before the deletion. This script calls the DCS layer directly, without PostgreSQL or a watchdog. It pauses member
# `a` until its session expires, and lets it reconnect before the update. Observed on 2026-12-29:
#
#     patroni 4.1.5: a: attempt_to_acquire_leader returns True; lock holder: a
#     patroni 4.1.5: b: attempt_to_acquire_leader returns True; lock holder: b
#     patroni 4.1.5: a: update_leader returns True; lock holder: a
#     patroni 4.1.5: b: update_leader returns True; lock holder: a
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages patroni==4.1.5 psycopg2-binary==2.9.13 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, multiprocessing, os, signal, socket, subprocess, time
from kazoo.client import KazooClient
from patroni.dcs.zookeeper import ZooKeeper
from patroni.postgresql.mpp import get_mpp
from patroni.version import __version__

def connect(name, port):
    return ZooKeeper({"scope": "demo", "name": name, "hosts": f"127.0.0.1:{port}", "ttl": 20, "retry_timeout": 5}, get_mpp({}))

def member_a(pipe):
    dcs = connect("a", pipe.recv())
    acquired = dcs.attempt_to_acquire_leader()
    cluster = dcs.get_cluster()
    pipe.send(acquired)
    pipe.recv()
    # This write succeeds only in a new session, and does not touch the lock.
    while not dcs.set_history_value("[]"):
        time.sleep(0.2)
    pipe.send(dcs.update_leader(cluster, None))
    pipe.recv()

def report(call, result):
    print(f"patroni {__version__}: {call} returns {result}; lock holder: {observer.get(LOCK)[0].decode()}")

LOCK = "/service/demo/leader"
pipe, child_pipe = multiprocessing.Pipe()
process = multiprocessing.get_context("fork").Process(target=member_a, args=[child_pipe])
process.start()
atexit.register(process.kill)
child_pipe.close()
with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
pipe.send(port)
report("a: attempt_to_acquire_leader", pipe.recv())
os.kill(process.pid, signal.SIGSTOP)
while observer.exists(LOCK):
    time.sleep(0.2)
b = connect("b", port)
report("b: attempt_to_acquire_leader", b.attempt_to_acquire_leader())
cluster = b.get_cluster()
os.kill(process.pid, signal.SIGCONT)
pipe.send("continue")
report("a: update_leader", pipe.recv())
report("b: update_leader", b.update_leader(cluster, None))
PYTHON
) || { cat log; exit 1; }
expected='patroni 4.1.5: a: attempt_to_acquire_leader returns True; lock holder: a
patroni 4.1.5: b: attempt_to_acquire_leader returns True; lock holder: b
patroni 4.1.5: a: update_leader returns True; lock holder: a
patroni 4.1.5: b: update_leader returns True; lock holder: a'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
