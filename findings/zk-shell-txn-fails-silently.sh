#!/usr/bin/env bash
# zk-shell 1.3.4 (PyPI) on ZooKeeper 3.8.0 (Debian): when the server rejects a `txn`, the shell prints nothing and exits
# with 0, exactly as after a commit. The same `set` outside a transaction prints an error, and `do_txn` in
# zk_shell/shell.py has messages for a wrong version, a missing znode and an existing znode.
#
# `do_txn` expects exceptions, but Kazoo's `commit` returns the errors in a list, which the shell discards. Observed on
# 2026-12-28:
#
#     zk-shell 1.3.4: txn with the current version: exit status 0, output "", data second
#     zk-shell 1.3.4: set with a stale version: exit status 0, output "Bad version.", data second
#     zk-shell 1.3.4: txn with a stale version: exit status 0, output "", data second
#     zk-shell 1.3.4: txn that checks a missing znode: exit status 0, output "", data second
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages zk-shell==1.3.4 xcmd==0.0.4 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys
from importlib.metadata import version
from kazoo.client import KazooClient

def run(label, command):
    shell = subprocess.run([sys.executable, "packages/bin/zk-shell", f"127.0.0.1:{port}", "--run-once", command],
                           env={**os.environ, "HOME": os.getcwd()}, capture_output=True, text=True)
    output = (shell.stdout + shell.stderr).strip()
    data = client.get("/config")[0].decode()
    print(f'zk-shell {version("zk-shell")}: {label}: exit status {shell.returncode}, output "{output}", data {data}')

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
client.create("/config", b"first")
run("txn with the current version", "txn 'set /config second 0'")
run("set with a stale version", "set /config third 0")
run("txn with a stale version", "txn 'set /config third 0'")
run("txn that checks a missing znode", "txn 'check /missing 0' 'set /config third'")
PYTHON
) || { cat log; exit 1; }
expected='zk-shell 1.3.4: txn with the current version: exit status 0, output "", data second
zk-shell 1.3.4: set with a stale version: exit status 0, output "Bad version.", data second
zk-shell 1.3.4: txn with a stale version: exit status 0, output "", data second
zk-shell 1.3.4: txn that checks a missing znode: exit status 0, output "", data second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
