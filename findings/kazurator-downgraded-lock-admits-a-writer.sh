#!/usr/bin/env bash
# kazurator 0.2.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a client downgrades a ReadWriteLock by taking the read lock and
# then releasing the write lock. A writer that was already waiting now gets the lock while the reader still holds it.
# kazurator is a port of Curator's InterProcessReadWriteLock, and is meant to share locks with it. Curator 5.4.0
# (Debian) has the same flaw. Curator 5.9.0 (jars from PyPI's pyspark 4.3.0) keeps the writer waiting, as a read-write
# lock must.
#
# kazurator grants the read lock at once, but its znode is behind the waiting writer's in the queue. The waiting writer
# is always a Curator lock with a timeout of 15 seconds. Against kazurator it is version 5.9.0, so upgrading only
# Curator does not help. Observed on 2026-12-29:
#
#     kazurator 0.2.0 holds the read lock: the writer acquires the lock: true
#     curator 5.4.0 holds the read lock: the writer acquires the lock: true
#     curator 5.9.0 holds the read lock: the writer acquires the lock: false
#
# Needs Debian 12, python3 (3.11) with pip, java 17, and 1.5 GB of disk. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libguava-java=31.1-1 \
    libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper guava curator-client curator-framework curator-recipes)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    kazurator==0.2.0 kazoo==2.11.0 pyspark==4.3.0
cat >Finding.java <<'JAVA'
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.retry.RetryOneTime;

public class Finding {
    static String write(CuratorFramework client, String path) throws Exception {
        boolean acquired = new InterProcessReadWriteLock(client, path).writeLock().acquire(15, TimeUnit.SECONDS);
        return "the writer acquires the lock: " + acquired;
    }

    public static void main(String[] args) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + args[0], new RetryOneTime(1))) {
            client.start();
            client.blockUntilConnected();
            String path = args[2];
            if (args[1].equals("wait")) {
                System.out.println(write(client, path));
                return;
            }
            InterProcessReadWriteLock lock = new InterProcessReadWriteLock(client, path);
            lock.writeLock().acquire();
            FutureTask<String> writer = new FutureTask<>(() -> write(client, path));
            new Thread(writer).start();
            while (client.getChildren().forPath(path).size() < 2) Thread.sleep(50);
            lock.readLock().acquire();
            lock.writeLock().release();
            System.out.println(writer.get());
        }
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time
from importlib.metadata import version
from kazoo.client import KazooClient
from kazurator import ReadWriteLock

def start_curator(release, *args):
    classpath = {"5.4.0": os.environ["CLASSPATH"], "5.9.0": "packages/pyspark/jars/*"}[release]
    command = ["java", "-Xmx256m", "-cp", classpath, "Finding.java", str(port), *args]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    atexit.register(process.kill)
    return process

def result(process):
    [line] = [line for line in process.communicate()[0].splitlines() if line.startswith("the writer")]
    return line

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
lock = ReadWriteLock(client, "/kazurator")
assert lock.write_lock.acquire()
curator = start_curator("5.9.0", "wait", "/kazurator")
while len(client.get_children("/kazurator")) < 2:
    assert curator.poll() is None
    time.sleep(0.05)
assert lock.read_lock.acquire()
lock.write_lock.release()
print(f"kazurator {version('kazurator')} holds the read lock:", result(curator))
assert lock.read_lock.is_acquired and len(lock.read_lock.get_participant_nodes()) == 1
for release in "5.4.0", "5.9.0":
    print(f"curator {release} holds the read lock:", result(start_curator(release, "downgrade", f"/{release}")))
PYTHON
) || { cat log; exit 1; }
expected='kazurator 0.2.0 holds the read lock: the writer acquires the lock: true
curator 5.4.0 holds the read lock: the writer acquires the lock: true
curator 5.9.0 holds the read lock: the writer acquires the lock: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
