#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): after makeRevocable, an InterProcessMutex only receives revocation
# requests until its first release. When the same object holds the lock again, Revoker.attemptRevoke succeeds but the
# listener is not called. Curator documents that makeRevocable makes the lock revocable, and mentions no such limit.
#
# release discards the listener. This script acquires and releases one mutex three times, and calls makeRevocable before
# the first and the third time. Observed on 2026-12-28:
#
#     curator 5.4.0: acquisition 1: the listener is called: true
#     curator 5.4.0: acquisition 2: the listener is called: false
#     curator 5.4.0: acquisition 3: the listener is called: true
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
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
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.Revoker;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static CuratorFramework connect(int port) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    public static void main(String[] arguments) {
        try {
            run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        CuratorFramework client = connect(port.getLocalPort());
        CuratorFramework other = connect(port.getLocalPort());
        InterProcessMutex mutex = new InterProcessMutex(client, "/lock");
        Semaphore requests = new Semaphore(0);
        for (int round = 1; round <= 3; round++) {
            if (round != 2) {
                mutex.makeRevocable(lock -> requests.release());
            }
            mutex.acquire();
            Revoker.attemptRevoke(other, mutex.getParticipantNodes().iterator().next());
            boolean called = requests.tryAcquire(15, TimeUnit.SECONDS);
            System.out.println("curator 5.4.0: acquisition " + round + ": the listener is called: " + called);
            mutex.release();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: acquisition 1: the listener is called: true
curator 5.4.0: acquisition 2: the listener is called: false
curator 5.4.0: acquisition 3: the listener is called: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
