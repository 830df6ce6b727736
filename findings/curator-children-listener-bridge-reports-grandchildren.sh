#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): `forPathChildrenCache`, which lets a
# listener of the deprecated PathChildrenCache be reused with CuratorCache, reports descendants at any depth as
# children. Its Javadoc says that it takes the root path in order to forward only events for the children of that path.
#
# The bridge excludes only the root itself. After a migration, a listener that tracks workers therefore takes each znode
# below a worker for another worker. The control case is the same listener on a PathChildrenCache. Observed on
# 2026-12-29:
#
#     curator 5.9.0: PathChildrenCache: CHILD_ADDED for [/workers/a, /workers/b]
#     curator 5.9.0: forPathChildrenCache: CHILD_ADDED for [/workers/a, /workers/a/task, /workers/b]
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
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListSet;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.cache.PathChildrenCache;
import org.apache.curator.framework.recipes.cache.PathChildrenCacheListener;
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

    static PathChildrenCacheListener collectChildren(CompletableFuture<Set<String>> result) {
        Set<String> added = new ConcurrentSkipListSet<>();
        return (client, event) -> {
            switch (event.getType()) {
                case CHILD_ADDED -> added.add(event.getData().getPath());
                case INITIALIZED -> result.complete(added);
                default -> {}
            }
        };
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        client.create().creatingParentsIfNeeded().forPath("/workers/a/task");
        client.create().forPath("/workers/b");

        CompletableFuture<Set<String>> direct = new CompletableFuture<>();
        PathChildrenCache old = new PathChildrenCache(client, "/workers", true);
        old.getListenable().addListener(collectChildren(direct));
        old.start(PathChildrenCache.StartMode.POST_INITIALIZED_EVENT);
        report("PathChildrenCache: CHILD_ADDED for " + direct.get());

        CompletableFuture<Set<String>> bridged = new CompletableFuture<>();
        CuratorCache cache = CuratorCache.build(client, "/workers");
        cache.listenable().addListener(CuratorCacheListener.builder().forPathChildrenCache("/workers", client, collectChildren(bridged)).build());
        cache.start();
        report("forPathChildrenCache: CHILD_ADDED for " + bridged.get());
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: PathChildrenCache: CHILD_ADDED for [/workers/a, /workers/b]
curator 5.9.0: forPathChildrenCache: CHILD_ADDED for [/workers/a, /workers/a/task, /workers/b]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
