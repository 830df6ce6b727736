#!/usr/bin/env bash
# The crate zk-loader 0.2.0 (crates.io) on ZooKeeper 3.8.0 (Debian): a backup of several subtrees only contains the last
# one. `--znodes` accepts a list of paths, and both the dump and the restore exit with 0.
#
# The tool creates the archive again for each path, and so overwrites the previous subtree. As a control, a dump of the
# root contains both subtrees. Observed on 2026-12-30:
#
#     dump of /: restored /orders/config /users/config
#     dump of /orders,/users: restored /users/config
#
# Needs Debian 12, python3 with pip, java 17, and cargo. Fails if the behaviour changes.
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
    kazoo==2.11.0
cargo install --quiet --debug --root . --target-dir target zk-loader@0.2.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from kazoo.client import KazooClient

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
start_server()
zk = KazooClient(address, timeout=60)
zk.start(300)
paths = ["/orders/config", "/users/config"]
for path in paths:
    zk.create(path, b"data", makepath=True)
for znodes in ["/", "/orders,/users"]:
    loader = ["bin/zk-loader", "--servers", address, "--znodes", znodes]
    subprocess.run(loader + ["--dump"], check=True, stdout=2)
    zk.delete("/orders", recursive=True)
    zk.delete("/users", recursive=True)
    subprocess.run(loader + ["--restore"], check=True, stdout=2)
    print(f"dump of {znodes}: restored", *filter(zk.exists, paths))
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='dump of /: restored /orders/config /users/config
dump of /orders,/users: restored /users/config'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
