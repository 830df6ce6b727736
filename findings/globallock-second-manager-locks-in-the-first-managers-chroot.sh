#!/usr/bin/env bash
# globallock 0.2.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a second GlobalLockManager in a process ignores its own `hosts`
# option, and takes its locks through the first manager's connection. The README says that each manager's options are
# passed to the driver, and that only one process at a time can hold a named lock. Here two processes with the same
# configuration both hold it.
#
# The Kazoo client is cached once per process, regardless of the options. A docstring mentions the sharing, but the
# README does not, and there is no warning. The two configurations in this script differ in their chroot. Observed on
# 2026-12-29:
#
#     globallock 0.2.0: manager for /billing: lock is in /billing; another process acquires it: False
#     globallock 0.2.0: manager for /shipping: lock is in /billing; another process acquires it: True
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
    globallock==0.2.0 zenutils==0.5.5 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, sys
from importlib.metadata import version
from globallock import ZOOKEEPER_GLOBAL_LOCK_CLASS, GlobalLockManager
from kazoo.client import KazooClient

def config(chroot):
    options = {"hosts": f"127.0.0.1:{port}{chroot}", "timeout": 60}
    return {"global_lock_engine_class": ZOOKEEPER_GLOBAL_LOCK_CLASS, "global_lock_engine_options": options}

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
chroots = ["/billing", "/shipping"]
for chroot in chroots:
    observer.create(chroot)
for chroot, name in zip(chroots, ["invoice", "parcel"]):
    with GlobalLockManager(config(chroot)).lock(name) as lock:
        assert lock.is_locked
        [location] = [path for path in chroots if observer.exists(f"{path}/_glocks/{name}")]
        rival = (f"import globallock; manager = globallock.GlobalLockManager({config(chroot)}); "
                 f"print(manager.lock({name!r}, blocking=False).acquire())")
        acquired = subprocess.check_output([sys.executable, "-c", rival], text=True).strip()
        print(f"globallock {version('globallock')}: manager for {chroot}: lock is in {location};",
              f"another process acquires it: {acquired}")
PYTHON
) || { cat log; exit 1; }
expected='globallock 0.2.0: manager for /billing: lock is in /billing; another process acquires it: False
globallock 0.2.0: manager for /shipping: lock is in /billing; another process acquires it: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
