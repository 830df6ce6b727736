#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): a NodeCache writes to ZooKeeper. If one client deletes a subtree, a
# NodeCache in another client creates all ancestors of its znode again, without their data. A deleted tenant thus
# reappears in the list of tenants. The Javadoc of this deprecated class describes only watching and reading. Its
# replacement, CuratorCache, leaves the subtree deleted and is the control case.
#
# The cache asks for missing parents to be created each time that it renews its watch. The script deletes the subtree in
# one transaction, and counts the tenants after the cache has reported the deletion. Observed on 2026-12-29:
#
#     CuratorCache: tenants after the deletion of acme: []
#     NodeCache: tenants after the deletion of acme: [acme]
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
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
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.NodeCache;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 20);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            run();
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static CuratorFramework connect() throws Exception {
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static void run() throws Exception {
        CuratorFramework admin = connect();
        for (String kind : List.of("CuratorCache", "NodeCache")) {
            String tenants = "/" + kind;
            String path = tenants + "/acme/config";
            admin.create().creatingParentsIfNeeded().forPath(path);
            CountDownLatch loaded = new CountDownLatch(1);
            CountDownLatch deleted = new CountDownLatch(1);
            if (kind.equals("NodeCache")) {
                NodeCache cache = new NodeCache(connect(), path);
                cache.getListenable()
                    .addListener(() -> (cache.getCurrentData() == null ? deleted : loaded).countDown());
                cache.start();
            } else {
                CuratorCache cache = CuratorCache.build(connect(), path, CuratorCache.Options.SINGLE_NODE_CACHE);
                cache.listenable().addListener((type, old, data) -> (data == null ? deleted : loaded).countDown());
                cache.start();
            }
            loaded.await();
            admin.transaction().forOperations(
                admin.transactionOp().delete().forPath(path),
                admin.transactionOp().delete().forPath(tenants + "/acme"));
            deleted.await();
            System.out.println(kind + ": tenants after the deletion of acme: " + admin.getChildren().forPath(tenants));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='CuratorCache: tenants after the deletion of acme: []
NodeCache: tenants after the deletion of acme: [acme]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
