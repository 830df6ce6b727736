#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): `ZKUtil.visitSubTreeDFS`, whose Javadoc specifies a depth-first, pre-order traversal,
# visits all children of a znode before it descends into the first one. A znode is thus not followed by its own subtree.
# A callback that relies on pre-order, for example to print an indented tree, attaches znodes to the wrong parent.
#
# The method has one loop that calls the callback, and a second one that recurses. The shell's `ls -R` prints the same
# order. The source of 3.9.5 is the same. Pre-order would put /app/a/1 directly after /app/a. Observed on 2026-12-29:
#
#     visited: /app /app/a /app/b /app/a/1 /app/b/2
#
# Needs Debian 12, python3 with pip, and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >Finding.java <<'JAVA'
import org.apache.zookeeper.ZKUtil;
import org.apache.zookeeper.ZooKeeper;

public class Finding {
    public static void main(String[] arguments) throws Exception {
        try (ZooKeeper client = new ZooKeeper(arguments[0], 40000, event -> {})) {
            System.out.print("visited:");
            ZKUtil.visitSubTreeDFS(client, "/app", false, (code, path, context, name) -> System.out.print(" " + path));
            System.out.println();
        }
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
address = f"127.0.0.1:{port}"
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(address, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
client.start(300)
client.ensure_path("/app/a/1")
client.ensure_path("/app/b/2")
subprocess.run(["java", "Finding.java", address], check=True)
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='visited: /app /app/a /app/b /app/a/1 /app/b/2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
