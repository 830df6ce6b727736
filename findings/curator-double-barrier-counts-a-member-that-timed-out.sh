#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): a member whose DistributedDoubleBarrier.enter has timed out still
# counts as present. The next member passes a barrier for two on its own, and the first member cannot try again. Curator
# documents that enter blocks until all members have entered, and that false means that the entry was not successful.
#
# enter leaves the member's ephemeral znode in place when it times out, and creates the same znode on the next call.
# Observed on 2026-12-28:
#
#     curator 5.4.0: the first member's enter returns false
#     curator 5.4.0: its second attempt throws NodeExistsException
#     curator 5.4.0: the second member's enter returns true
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
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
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
        var first = new DistributedDoubleBarrier(client, "/barrier", 2);
        System.out.println("curator 5.4.0: the first member's enter returns " + first.enter(1, TimeUnit.SECONDS));
        try {
            System.out.println("curator 5.4.0: its second attempt returns " + first.enter(1, TimeUnit.SECONDS));
        } catch (KeeperException error) {
            System.out.println("curator 5.4.0: its second attempt throws " + error.getClass().getSimpleName());
        }
        var second = new DistributedDoubleBarrier(connect(port.getLocalPort()), "/barrier", 2);
        System.out.println("curator 5.4.0: the second member's enter returns " + second.enter(60, TimeUnit.SECONDS));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected="curator 5.4.0: the first member's enter returns false
curator 5.4.0: its second attempt throws NodeExistsException
curator 5.4.0: the second member's enter returns true"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
