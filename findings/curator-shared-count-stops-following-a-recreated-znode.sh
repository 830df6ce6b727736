#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): if the znode of a SharedCount is deleted and another client creates it
# again, the first SharedCount keeps returning its old value, without an error. Curator documents that all clients of a
# path have the up-to-date value.
#
# After the deletion, the recipe calls getData, which sets no watch on a missing znode, and ignores the error. It only
# reads the znode again after a reconnection or a failed trySetCount. Observed on 2026-12-28:
#
#     curator 5.4.0: after the count is set to 2, the first client reads 2
#     curator 5.4.0: 15 seconds after the count is recreated and set to 4, the first client reads 2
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
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.shared.SharedCount;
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
        SharedCount reader = new SharedCount(client, "/count", 1);
        reader.start();
        SharedCount writer = new SharedCount(other, "/count", 1);
        writer.start();
        writer.setCount(2);
        while (reader.getCount() != 2) {
            Thread.sleep(100);
        }
        System.out.println("curator 5.4.0: after the count is set to 2, the first client reads " + reader.getCount());
        writer.close();
        other.delete().forPath("/count");
        // Callbacks run in order. After two round trips, the reader has handled the deletion and the reply to its getData.
        for (int trip = 0; trip < 2; trip++) {
            CountDownLatch done = new CountDownLatch(1);
            client.sync().inBackground((source, event) -> done.countDown()).forPath("/");
            done.await();
        }
        writer = new SharedCount(other, "/count", 3);
        writer.start();
        writer.setCount(4);
        Thread.sleep(15000);
        System.out.println("curator 5.4.0: 15 seconds after the count is recreated and set to 4, the first client reads " + reader.getCount());
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: after the count is set to 2, the first client reads 2
curator 5.4.0: 15 seconds after the count is recreated and set to 4, the first client reads 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
