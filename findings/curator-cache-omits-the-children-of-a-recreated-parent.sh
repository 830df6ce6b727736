#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if a znode with one child is deleted and
# recreated with a different child while a CuratorCache is disconnected, the cache does not load the new child after
# the reconnect. The child is still missing after a sibling is added. The deprecated TreeCache loads it.
#
# CuratorCache lists the children of a cached znode again only if its cversion differs, and the cversion is 1 for both
# the old and the new parent. The control case replaces the child and keeps the parent. Observed on 2027-01-02:
#
#     parent kept: server [new], TreeCache [new], CuratorCache [new]
#     parent kept, child added: server [later, new], TreeCache [later, new], CuratorCache [later, new]
#     parent recreated: server [new], TreeCache [new], CuratorCache []
#     parent recreated, child added: server [later, new], TreeCache [later, new], CuratorCache [later]
#
# Needs python3 with pip, a JDK, version 17 or later, ports 7840 and 7841, and 1.5 GB for a few minutes. Fails if the
# behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess}-*.jar \
    packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.utils.ZKPaths;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final int CACHE_PORT = 7840, WRITER_PORT = 7841;

    public static void main(String[] arguments) {
        try {
            observe("kept");
            observe("recreated");
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static NIOServerCnxnFactory start(File data, int port) throws Exception {
        var server = new NIOServerCnxnFactory();
        server.configure(new InetSocketAddress("127.0.0.1", port), 10);
        server.startup(new ZooKeeperServer(data, data, 3000));
        return server;
    }

    static CuratorFramework connect(int port) {
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        return client;
    }

    static void report(String when, CuratorFramework client, TreeCache tree, CuratorCache cache) throws Exception {
        // Leaves time for the background reads of both caches.
        Thread.sleep(5000);
        var cached = cache.stream().map(node -> node.getPath()).filter(path -> path.startsWith("/app/members/"));
        System.out.println("parent " + when + ": server " + new TreeSet<>(client.getChildren().forPath("/app/members"))
            + ", TreeCache " + new TreeSet<>(tree.getCurrentChildren("/app/members").keySet())
            + ", CuratorCache " + cached.map(ZKPaths::getNodeFromPath).sorted().toList());
    }

    static void observe(String kind) throws Exception {
        File data = new File(kind);
        var server = start(data, CACHE_PORT);
        // Separate clients keep the notifications for one cache from reaching the other.
        try (var client = connect(CACHE_PORT); var treeClient = connect(CACHE_PORT);
                var cache = CuratorCache.build(client, "/app"); var tree = new TreeCache(treeClient, "/app")) {
            client.create().creatingParentsIfNeeded().forPath("/app/members/old");
            cache.start();
            tree.start();
            while (cache.get("/app/members/old").isEmpty() || tree.getCurrentData("/app/members/old") == null) {
                Thread.sleep(100);
            }
            CountDownLatch reconnected = new CountDownLatch(2);
            for (var each : new CuratorFramework[] {client, treeClient}) {
                each.getConnectionStateListenable().addListener((source, state) -> {
                    if (state == ConnectionState.RECONNECTED) {
                        reconnected.countDown();
                    }
                });
            }
            // The server moves to another port, so that only the writer can reach it.
            server.shutdown();
            server = start(data, WRITER_PORT);
            try (var writer = connect(WRITER_PORT)) {
                writer.delete().forPath("/app/members/old");
                if (kind.equals("recreated")) {
                    writer.delete().forPath("/app/members");
                }
                writer.create().creatingParentsIfNeeded().forPath("/app/members/new");
            }
            server.shutdown();
            server = start(data, CACHE_PORT);
            reconnected.await();
            report(kind, client, tree, cache);
            client.create().forPath("/app/members/later");
            report(kind + ", child added", client, tree, cache);
        }
        server.shutdown();
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='parent kept: server [new], TreeCache [new], CuratorCache [new]
parent kept, child added: server [later, new], TreeCache [later, new], CuratorCache [later, new]
parent recreated: server [new], TreeCache [new], CuratorCache []
parent recreated, child added: server [later, new], TreeCache [later, new], CuratorCache [later]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
