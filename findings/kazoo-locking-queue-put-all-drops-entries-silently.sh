#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the server rejects the transaction of `LockingQueue.put_all`, the
# call returns normally and no entry is stored. Kazoo documents that the call succeeds only if all entries were added.
# `put` raises an error in the same situation. Here the server rejects the writes because the queue was made read-only.
#
# Kazoo reports a failed transaction in the result of `commit`, and `put_all` discards that result. Observed on 2026-12-28:
#
#     kazoo 2.11.0: writable: put_all returns None, queue length is 2
#     kazoo 2.11.0: read-only: put raises NoAuthError, queue length is 2
#     kazoo 2.11.0: read-only: put_all returns None, queue length is 2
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import READ_ACL_UNSAFE
from kazoo.version import __version__

def attempt(when, method, argument):
    try:
        outcome = f"returns {method(argument)}"
    except KazooException as error:
        outcome = f"raises {type(error).__name__}"
    print(f"kazoo {__version__}: {when}: {method.__name__} {outcome}, queue length is {len(client.get_children(entries))}")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
queue, entries = client.LockingQueue("/queue"), "/queue/entries"
attempt("writable", queue.put_all, [b"a", b"b"])
client.set_acls(entries, READ_ACL_UNSAFE)
attempt("read-only", queue.put, b"c")
attempt("read-only", queue.put_all, [b"d", b"e"])
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: writable: put_all returns None, queue length is 2
kazoo 2.11.0: read-only: put raises NoAuthError, queue length is 2
kazoo 2.11.0: read-only: put_all returns None, queue length is 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
