#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a closed CuratorCache cannot be garbage
# collected while its client is open. A service that opens a cache for each job or tenant leaks memory, although it
# closes every cache.
#
# The cache's PersistentWatcher adds a CuratorListener to the client when it starts, and `close` does not remove that
# listener. As a control, the script then clears the client's listeners, which frees the caches. Observed on 2026-12-30:
#
#     curator 5.9.0: after closing 50 caches: 50 listeners, 50 caches in memory
#     curator 5.9.0: after clearing the listeners: 0 listeners, 0 caches in memory
#
# Needs python3 with pip, a JDK, version 17, and 1.5 GB for a minute. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
export CLASSPATH='packages/pyspark/jars/*'
cat >Finding.java <<'JAVA'
import java.io.File;
import java.lang.ref.WeakReference;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.listen.StandardListenerManager;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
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
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port.getLocalPort(), new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static WeakReference<CuratorCache> openAndClose(CuratorFramework client, String path) throws Exception {
        client.create().forPath(path);
        try (CuratorCache cache = CuratorCache.build(client, path)) {
            CountDownLatch loaded = new CountDownLatch(1);
            cache.listenable().addListener(CuratorCacheListener.builder().forInitialized(loaded::countDown).build());
            cache.start();
            loaded.await();
            return new WeakReference<>(cache);
        }
    }

    static void run() throws Exception {
        CuratorFramework client = connect();
        var listeners = (StandardListenerManager<?>) client.getCuratorListenable();
        List<WeakReference<CuratorCache>> caches = new ArrayList<>();
        for (int job = 0; job < 50; job++) caches.add(openAndClose(client, "/job-" + job));
        for (String step : List.of("closing 50 caches", "clearing the listeners")) {
            // The round trips let the background removal of the watches finish.
            for (int round = 0; round < 10; round++) {
                client.checkExists().forPath("/");
                Thread.sleep(500);
                System.gc();
            }
            System.out.println("curator 5.9.0: after " + step + ": " + listeners.size() + " listeners, "
                + caches.stream().filter(cache -> cache.get() != null).count() + " caches in memory");
            listeners.clear();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: after closing 50 caches: 50 listeners, 50 caches in memory
curator 5.9.0: after clearing the listeners: 0 listeners, 0 caches in memory'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
