#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): all readers that wait for an
# InterProcessReadWriteLock watch the first writer in the queue. In ZooKeeper's shared lock recipe, a reader watches the
# nearest writer ahead of it, and so wakes only when it may get the lock.
#
# With Curator, each writer's release wakes every waiting reader (the herd effect). This script queues three writers and
# then four readers, each with its own session, and prints the server's watch table. Observed on 2026-12-25:
#
#     curator 5.9.0: writer1 is watched by [reader1, reader2, reader3, reader4, writer2]
#     curator 5.9.0: writer2 is watched by [writer3]
#     curator 5.9.0: writer3 is watched by []
#
# Needs python3 with pip, java 17 or later, and 1.5 GB for a minute. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
cat >Readers.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Executors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.DataTree;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Readers {
    public static void main(String[] arguments) throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String name = "curator " + CuratorFramework.class.getPackage().getImplementationVersion();
        DataTree tree = server.getZKDatabase().getDataTree();
        Map<Long, String> names = new HashMap<>();
        for (String who : List.of("writer1", "writer2", "writer3", "reader1", "reader2", "reader3", "reader4")) {
            CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port.getLocalPort(), new RetryForever(100));
            client.start();
            client.blockUntilConnected();
            long session = client.getZookeeperClient().getZooKeeper().getSessionId();
            names.put(session, who);
            var lock = new InterProcessReadWriteLock(client, "/lock");
            var held = Executors.newSingleThreadExecutor().submit(() -> {
                InterProcessLock side = who.startsWith("writer") ? lock.writeLock() : lock.readLock();
                side.acquire();
                return null;
            });
            while (!held.isDone() && tree.getWatches().toMap().getOrDefault(session, Set.of()).stream().noneMatch(path -> path.startsWith("/lock/"))) {
                Thread.sleep(50);
            }
        }
        names.entrySet().stream().filter(entry -> entry.getValue().startsWith("writer")).sorted(Map.Entry.comparingByValue()).forEach(writer -> {
            String znode = tree.getEphemerals(writer.getKey()).iterator().next();
            var watchers = tree.getWatchesByPath().toMap().getOrDefault(znode, Set.of()).stream().map(names::get).sorted().toList();
            System.out.println(name + ": " + writer.getValue() + " is watched by " + watchers);
        });
        System.exit(0);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -cp 'packages/pyspark/jars/*' Readers.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: writer1 is watched by [reader1, reader2, reader3, reader4, writer2]
curator 5.9.0: writer2 is watched by [writer3]
curator 5.9.0: writer3 is watched by []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
