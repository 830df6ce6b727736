#!/usr/bin/env bash
# lockpick 1.0.2 (PyPI) on ZooKeeper 3.8.0 (Debian): if the holder unlocks while a waiting `lockpick lock` is logging
# the contenders, the waiter acquires the lock but exits with 1. The lock znode is persistent and its path is not
# printed to standard output, so the calling script cannot pass it to `unlock`, and the next caller times out.
#
# The progress message lists the contenders and then reads each znode. A deletion between these steps raises NoNodeError
# in the main thread, while another thread goes on to acquire the lock. The script wraps `get_children` only to schedule
# the unlock. In the control case the unlock comes just before the listing. Observed on 2026-12-31:
#
#     unlock before the listing: waiter exits with 0; prints its znode: True; next caller exits with 0
#     unlock after the listing: waiter exits with 1; prints its znode: False; next caller exits with 1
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
    lockpick==1.0.2 kazoo==2.11.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, sys
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
observer.create("/devops")

WAITER = """
import subprocess, sys, threading
import lockpick

order, holder = sys.argv.pop(1), sys.argv.pop(1)
get_children = lockpick.KazooClient.get_children

def unlock(step):
    if step == order and threading.current_thread() is threading.main_thread():
        lockpick.KazooClient.get_children = get_children
        subprocess.run([sys.executable, "-m", "lockpick", sys.argv[1], "unlock", holder], check=True)

def scheduled_get_children(*args, **kwargs):
    unlock("before")
    children = get_children(*args, **kwargs)
    unlock("after")
    return children

lockpick.KazooClient.get_children = scheduled_get_children
lockpick.cli()
"""

def run(*args, program=("-m", "lockpick")):
    command = [sys.executable, *program, f"--servers=127.0.0.1:{port}", *args]
    return subprocess.run(command, capture_output=True, text=True)

for order in ("before", "after"):
    holder = run("lock", f"/{order}").stdout.strip()
    waiter = run("--retry-count=20", "--identifier=waiter", "lock", f"/{order}", program=("-c", WAITER, order, holder))
    assert ("NoNodeError" in waiter.stderr) == (order == "after"), waiter.stderr
    assert observer.Lock(f"/devops/{order}").contenders() == ["waiter"]
    if path := waiter.stdout.strip():
        run("unlock", path).check_returncode()
    print(f"unlock {order} the listing: waiter exits with {waiter.returncode}; prints its znode: {bool(path)};",
          "next caller exits with", run("lock", f"/{order}").returncode)
PYTHON
) || { cat log; exit 1; }
expected='unlock before the listing: waiter exits with 0; prints its znode: True; next caller exits with 0
unlock after the listing: waiter exits with 1; prints its znode: False; next caller exits with 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
