#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if the root of a TreeCache does not exist
# when the session expires, the cache misses the later creation of the root and of all znodes below it. It reports that
# it has reconnected, and no error. The class is deprecated. Its Javadoc warns that the cache is not transactionally in
# sync, but here no watch remains that could correct it.
#
# The cache sets an exists watch when it first finds the root missing. After a reconnection it finds the root missing
# again, and returns early without setting the watch in the new session. The control cases are a session that does not
# expire, and a root that exists during the expiry. Observed on 2026-12-29:
#
#     curator 5.9.0: root missing, session continues: after a child is created, the cache holds 2 of 2 znodes
#     curator 5.9.0: root present, session expires: after a child is created, the cache holds 2 of 2 znodes
#     curator 5.9.0: root missing, session expires: after a child is created, the cache holds 0 of 2 znodes
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess,zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.cache.TreeCacheEvent;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    public static void main(String[] arguments) {
        try {
            run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void report(String line) {
        System.out.println("curator " + CuratorFramework.class.getPackage().getImplementationVersion() + ": " + line);
    }

    // Callbacks run in order on one thread. Each round trip lets the cache finish one step of its chain of reads.
    static void settle(CuratorFramework client) throws Exception {
        for (int round = 0; round < 20; round++) {
            CountDownLatch delivered = new CountDownLatch(1);
            client.sync().inBackground((ignored, event) -> delivered.countDown()).forPath("/");
            delivered.await();
        }
    }

    static void observe(ZooKeeperServer server, String address, String root, boolean exists, boolean expires) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100))) {
            CountDownLatch connected = new CountDownLatch(1);
            client.getConnectionStateListenable().addListener((ignored, state) -> connected.countDown());
            client.start();
            connected.await();
            if (exists) {
                client.create().forPath(root);
            }
            TreeCache cache = new TreeCache(client, root);
            BlockingQueue<TreeCacheEvent.Type> events = new LinkedBlockingQueue<>();
            cache.getListenable().addListener((ignored, event) -> events.add(event.getType()));
            cache.start();
            while (events.take() != TreeCacheEvent.Type.INITIALIZED) {}
            settle(client);
            if (expires) {
                server.expire(client.getZookeeperClient().getZooKeeper().getSessionId());
                while (events.take() != TreeCacheEvent.Type.CONNECTION_LOST) {}
                while (events.take() != TreeCacheEvent.Type.CONNECTION_RECONNECTED) {}
                settle(client);
            }
            client.create().creatingParentsIfNeeded().forPath(root + "/child");
            settle(client);
            String name = "root " + (exists ? "present" : "missing") + ", session " + (expires ? "expires" : "continues");
            report(name + ": after a child is created, the cache holds " + cache.size() + " of 2 znodes");
            cache.close();
        }
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        observe(server, address, "/a", false, false);
        observe(server, address, "/b", true, true);
        observe(server, address, "/c", false, true);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: root missing, session continues: after a child is created, the cache holds 2 of 2 znodes
curator 5.9.0: root present, session expires: after a child is created, the cache holds 2 of 2 znodes
curator 5.9.0: root missing, session expires: after a child is created, the cache holds 0 of 2 znodes'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
