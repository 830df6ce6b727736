#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) with Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): a Kazoo Lock with
# `extra_lock_patterns=["-lock-"]` and an InterProcessMutex on the same path exclude each other only if Curator is
# first. If Kazoo is first, both hold the lock. Kazoo documents the option for compatibility with other implementations,
# and does not say that it only works in one direction.
#
# Curator lists Kazoo's znode as a contender, but orders contenders by the text after `lock-`, or by the whole name if
# that marker is missing. Kazoo's names start with a random hexadecimal ID, which sorts after a small sequence number.
# Observed on 2026-12-29:
#
#     /one: curator 5.4.0 acquires: true; contenders that Curator lists: 1
#     /one: kazoo 2.11.0 acquires: false
#     /two: kazoo 2.11.0 acquires: true
#     /two: curator 5.4.0 acquires: true; contenders that Curator lists: 2
#
# Needs Debian 12, python3 (3.11) with pip, and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libguava-java=31.1-1 \
    libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper guava curator-{client,framework,recipes})
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    kazoo==2.11.0
cat >Finding.java <<'JAVA'
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

public class Finding {
    public static void main(String[] arguments) throws Exception {
        try (var client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(100))) {
            client.start();
            client.blockUntilConnected();
            for (var paths = new Scanner(System.in); paths.hasNextLine(); ) {
                var mutex = new InterProcessMutex(client, paths.nextLine());
                boolean acquired = mutex.acquire(5, TimeUnit.SECONDS);
                System.out.println(acquired + "; contenders that Curator lists: " + mutex.getParticipantNodes().size());
            }
        }
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.version import __version__

def curator_acquire(path):
    print(path, file=curator.stdin, flush=True)
    return curator.stdout.readline().strip()

def kazoo_acquire(path):
    return str(client.Lock(path, extra_lock_patterns=["-lock-"]).acquire(blocking=False)).lower()

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
curator = subprocess.Popen(["java", "-Xmx128m", "Finding.java", f"127.0.0.1:{port}"], stdin=subprocess.PIPE,
                           stdout=subprocess.PIPE, text=True)
atexit.register(curator.kill)
print(f"/one: curator 5.4.0 acquires: {curator_acquire('/one')}")
print(f"/one: kazoo {__version__} acquires: {kazoo_acquire('/one')}")
print(f"/two: kazoo {__version__} acquires: {kazoo_acquire('/two')}")
print(f"/two: curator 5.4.0 acquires: {curator_acquire('/two')}")
PYTHON
) || { cat log; exit 1; }
expected='/one: curator 5.4.0 acquires: true; contenders that Curator lists: 1
/one: kazoo 2.11.0 acquires: false
/two: kazoo 2.11.0 acquires: true
/two: curator 5.4.0 acquires: true; contenders that Curator lists: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
