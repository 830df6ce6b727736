#!/usr/bin/env bash
# APScheduler 3.11.4 (PyPI) on ZooKeeper 3.8.0 (Debian): if the connection drops while ZooKeeperJobStore reads a job,
# the store permanently deletes that job. A persistent job store is expected to keep its jobs through a reconnect, which
# any leader election or server restart causes.
#
# The store treats every exception from the read, including ConnectionLoss, as a job that cannot be deserialized. Kazoo
# queues the delete and sends it after reconnecting. The scheduler reads all jobs in this way on each wakeup, as does
# `get_jobs`. Here a proxy closes the connection once instead of forwarding a request. The session survives. Observed on
# 2026-12-29:
#
#     apscheduler 3.11.4: get_jobs: stored jobs: backup, report
#     apscheduler 3.11.4: get_jobs with a dropped connection: stored jobs: report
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages apscheduler==3.11.4 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, select, socket, subprocess, threading
from importlib.metadata import version
from apscheduler.jobstores.zookeeper import ZooKeeperJobStore
from apscheduler.schedulers.background import BackgroundScheduler
from kazoo.client import KazooClient

def proxy():
    while True:
        with listener.accept()[0] as near, socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(OSError):
            while True:
                source = select.select([near, far], [], [])[0][0]
                data = source.recv(65536)
                if not data:
                    break
                if drop.is_set() and b"/apscheduler/backup" in data:
                    drop.clear()
                    break
                (far if source is near else near).sendall(data)

def report(when):
    scheduler.get_jobs()
    print(f"apscheduler {version('apscheduler')}: {when}: stored jobs: {', '.join(sorted(observer.get_children('/apscheduler')))}")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
listener, drop = socket.create_server(("127.0.0.1", 0)), threading.Event()
threading.Thread(target=proxy, daemon=True).start()
store = ZooKeeperJobStore(hosts=f"127.0.0.1:{listener.getsockname()[1]}", timeout=60)
scheduler = BackgroundScheduler(jobstores={"default": store}, timezone="UTC")
scheduler.start(paused=True)
for name in ["backup", "report"]:
    scheduler.add_job("time:time", "interval", days=1, id=name)
session = store.client.client_id
report("get_jobs")
drop.set()
report("get_jobs with a dropped connection")
assert store.client.client_id == session
PYTHON
) || { cat log; exit 1; }
expected='apscheduler 3.11.4: get_jobs: stored jobs: backup, report
apscheduler 3.11.4: get_jobs with a dropped connection: stored jobs: report'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
