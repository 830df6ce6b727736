#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) with Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): a Kazoo Lock on a path that Curator has
# created works at first, and later raises NoNodeError from every `acquire`. Kazoo offers `extra_lock_patterns` for
# sharing a lock with other implementations, and creates a missing path for a new Lock.
#
# Curator creates the lock's path as a container, which the server deletes when it has been empty for a while. A Kazoo
# Lock remembers that the path exists, and never creates it again. This script shortens the server's interval for
# container checks. Observed on 2026-12-28:
#
#     kazoo 2.11.0: while the container exists, acquire gives True
#     kazoo 2.11.0: after the server has removed it, acquire gives NoNodeError
#     kazoo 2.11.0: on another attempt, acquire gives NoNodeError
#     kazoo 2.11.0: with a new Lock object, acquire gives True
#
# Needs Debian 12, python3 with pip, and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper \
    guava curator-client curator-framework curator-recipes)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
cat >Finding.java <<'JAVA'
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

public class Finding {
    static CuratorFramework connect(int port) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    public static void main(String[] arguments) {
        try {
            run(connect(Integer.parseInt(arguments[0])));
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run(CuratorFramework client) throws Exception {
        InterProcessMutex mutex = new InterProcessMutex(client, "/lock");
        mutex.acquire();
        // Hold the lock until Kazoo waits for it.
        while (client.getChildren().forPath("/lock").size() < 2) {
            Thread.sleep(100);
        }
        mutex.release();
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "-Dznode.container.checkIntervalMs=500",
                                  "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
def attempt(label, lock):
    try:
        result = lock.acquire(timeout=120)
        lock.release()
    except NoNodeError:
        result = "NoNodeError"
    print(f"kazoo {__version__}: {label}, acquire gives {result}")

curator = subprocess.Popen(["java", "-Xmx128m", "Finding.java", str(port)], stdout=2)
atexit.register(curator.kill)
while not (client.exists("/lock") and client.get_children("/lock")):
    time.sleep(0.1)
lock = client.Lock("/lock", extra_lock_patterns=["-lock-"])
attempt("while the container exists", lock)
while client.exists("/lock"):
    time.sleep(0.1)
attempt("after the server has removed it", lock)
attempt("on another attempt", lock)
attempt("with a new Lock object", client.Lock("/lock", extra_lock_patterns=["-lock-"]))
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: while the container exists, acquire gives True
kazoo 2.11.0: after the server has removed it, acquire gives NoNodeError
kazoo 2.11.0: on another attempt, acquire gives NoNodeError
kazoo 2.11.0: with a new Lock object, acquire gives True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
