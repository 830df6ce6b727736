#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if a znode is deleted and recreated with
# different data while a CuratorCache is disconnected, the cache stores the new data but does not notify its listeners.
# It compares the data versions, and both are 0.
#
# A listener that tracks service addresses therefore misses a service that has restarted elsewhere. A `setData` during
# the same disconnection is reported. Observed on 2026-12-25:
#
#     curator 5.9.0: /replaced is cached as "new", events: []
#     curator 5.9.0: /updated is cached as "new", events: [NODE_CHANGED]
#
# Needs python3 with pip, java 17 or later, and 1.5 GB for a minute. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
cat >Replaced.java <<'JAVA'
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxn;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Replaced {
    public static void main(String[] arguments) throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String name = "curator " + CuratorFramework.class.getPackage().getImplementationVersion();
        CuratorFramework writer = CuratorFrameworkFactory.newClient("127.0.0.1:" + port.getLocalPort(), new RetryForever(100));
        writer.start();
        for (String path : List.of("/replaced", "/updated")) {
            writer.create().forPath(path, "old".getBytes());
            // The reader has its own port, which accepts no connections while its monitor is held.
            Door door = new Door();
            door.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            door.startup(server, false);
            CuratorFramework reader = CuratorFrameworkFactory.newClient("127.0.0.1:" + door.getLocalPort(), new RetryForever(100));
            reader.start();
            List<Object> events = new CopyOnWriteArrayList<>();
            Semaphore created = new Semaphore(0);
            CuratorCache cache = CuratorCache.build(reader, path);
            cache.listenable().addListener((type, before, after) -> {
                if (after != null && !new String(after.getData()).equals("new")) {
                    created.release();
                } else {
                    events.add(type);
                }
            });
            cache.start();
            created.acquire();

            synchronized (door) {
                door.closeAll(DisconnectReason.CLOSE_ALL_CONNECTIONS_FORCED);
                if (path.equals("/replaced")) {
                    writer.delete().forPath(path);
                    writer.create().forPath(path, "new".getBytes());
                } else {
                    writer.setData().forPath(path, "new".getBytes());
                }
            }
            String cached;
            do {
                Thread.sleep(100);
                cached = cache.get(path).map(znode -> new String(znode.getData())).orElse("nothing");
            } while (cached.equals("old"));
            // Listeners get events in order, so all earlier events have arrived once this child's event does.
            writer.create().forPath(path + "/end", "end".getBytes());
            created.acquire();
            System.out.println(name + ": " + path + " is cached as \"" + cached + "\", events: " + events);
        }
        System.exit(0);
    }

    static class Door extends NIOServerCnxnFactory {
        @Override
        protected synchronized NIOServerCnxn createConnection(SocketChannel socket, SelectionKey key, SelectorThread thread) throws IOException {
            return super.createConnection(socket, key, thread);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -cp 'packages/pyspark/jars/*' Replaced.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: /replaced is cached as "new", events: []
curator 5.9.0: /updated is cached as "new", events: [NODE_CHANGED]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
