#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a client with a namespace cannot remove a
# persistent watcher that it added. `watchers().remove(watcher)` fails with NOWATCHER for the same watcher and path, and
# the watcher still receives events.
#
# Curator wraps each watcher in an object whose identity includes the path. Adding a persistent watch uses the path
# without the namespace, and removing it uses the path with the namespace. CuratorCache removes its watcher in the same
# way, so each closed cache leaves one registered in the client. The control cases are a one-time watcher and a client
# without a namespace. Observed on 2026-12-29:
#
#     curator 5.9.0: namespace null, one-time watcher: removal gives OK, events afterwards: 0
#     curator 5.9.0: namespace null, persistent watcher: removal gives OK, events afterwards: 0
#     curator 5.9.0: namespace null, 3 caches started and closed: 0 watchers remain
#     curator 5.9.0: namespace app, one-time watcher: removal gives OK, events afterwards: 0
#     curator 5.9.0: namespace app, persistent watcher: removal gives NOWATCHER, events afterwards: 1
#     curator 5.9.0: namespace app, 3 caches started and closed: 3 watchers remain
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
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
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

    // Watchers and callbacks run in order on one thread, so this returns after all earlier events are delivered.
    static void flush(CuratorFramework client) throws Exception {
        CountDownLatch delivered = new CountDownLatch(1);
        client.sync().inBackground((ignored, event) -> delivered.countDown()).forPath("/");
        delivered.await();
    }

    static void removeWatcher(CuratorFramework client, String namespace, String kind) throws Exception {
        String path = client.create().forPath("/" + kind);
        AtomicInteger events = new AtomicInteger();
        Watcher watcher = event -> events.addAndGet(event.getType() == Watcher.Event.EventType.NodeDataChanged ? 1 : 0);
        if (kind.equals("persistent")) {
            client.watchers().add().withMode(AddWatchMode.PERSISTENT).usingWatcher(watcher).forPath(path);
        } else {
            client.getData().usingWatcher(watcher).forPath(path);
        }
        KeeperException.Code code = KeeperException.Code.OK;
        try {
            client.watchers().remove(watcher).forPath(path);
        } catch (KeeperException error) {
            code = error.code();
        }
        client.setData().forPath(path);
        flush(client);
        report("namespace " + namespace + ", " + kind + " watcher: removal gives " + code + ", events afterwards: " + events);
    }

    static void closeCaches(CuratorFramework client, String namespace) throws Exception {
        String path = client.create().forPath("/cached");
        for (int count = 0; count < 3; count++) {
            try (CuratorCache cache = CuratorCache.build(client, path)) {
                CountDownLatch initialized = new CountDownLatch(1);
                cache.listenable().addListener(CuratorCacheListener.builder().forInitialized(initialized::countDown).build());
                cache.start();
                initialized.await();
            }
        }
        flush(client);
        // ZooKeeper has no public method that lists a client's watchers.
        Object manager = call(client.getZookeeperClient().getZooKeeper(), "getWatchManager");
        Map<?, ?> watches = (Map<?, ?>) call(manager, "getPersistentRecursiveWatches");
        int remaining = watches.values().stream().mapToInt(watchers -> ((Set<?>) watchers).size()).sum();
        report("namespace " + namespace + ", 3 caches started and closed: " + remaining + " watchers remain");
    }

    static Object call(Object target, String name) throws Exception {
        for (Class<?> type = target.getClass(); ; type = type.getSuperclass()) {
            for (var method : type.getDeclaredMethods()) {
                if (method.getName().equals(name)) {
                    method.setAccessible(true);
                    return method.invoke(target);
                }
            }
        }
    }

    static CuratorFramework connect(String address, String namespace) throws Exception {
        CuratorFramework client =
            CuratorFrameworkFactory.builder().connectString(address).namespace(namespace).retryPolicy(new RetryForever(100)).build();
        CountDownLatch connected = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((ignored, state) -> connected.countDown());
        client.start();
        connected.await();
        return client;
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        for (String namespace : new String[] {null, "app"}) {
            CuratorFramework client = connect(address, namespace);
            removeWatcher(client, namespace, "one-time");
            removeWatcher(client, namespace, "persistent");
            closeCaches(client, namespace);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: namespace null, one-time watcher: removal gives OK, events afterwards: 0
curator 5.9.0: namespace null, persistent watcher: removal gives OK, events afterwards: 0
curator 5.9.0: namespace null, 3 caches started and closed: 0 watchers remain
curator 5.9.0: namespace app, one-time watcher: removal gives OK, events afterwards: 0
curator 5.9.0: namespace app, persistent watcher: removal gives NOWATCHER, events afterwards: 1
curator 5.9.0: namespace app, 3 caches started and closed: 3 watchers remain'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
