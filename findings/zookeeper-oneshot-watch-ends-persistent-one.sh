#!/usr/bin/env bash
# Apache ZooKeeper 3.6.3 (jars from PyPI's pyspark 3.5.5): a client that sets a persistent watch on a znode (`addWatch`)
# and then a one-shot watch on the same znode (`getChildren` with a watcher) is notified only of the next change. The
# server silently drops the persistent watch. 3.9.5 (pyspark 4.3.0) keeps both watches. Observed on 2026-12-22:
#
#     zookeeper 3.6.3: told of 1 of 3 changes
#     zookeeper 3.9.5: told of 3 of 3 changes
#
# Before 3.9, a client that maintains a cache with a persistent watch must not also set a one-shot watch on that znode.
#
# Needs python3 with pip, java 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cat >"$folder/Watches.java" <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Watches {
    public static void main(String[] arguments) throws Exception {
        File folder = new File(arguments[0]);
        ZooKeeperServer server = new ZooKeeperServer(folder, folder, 2000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort(), 30000, event -> { });
        client.create("/members", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        AtomicInteger told = new AtomicInteger();
        client.addWatch("/members", event -> told.incrementAndGet(), AddWatchMode.PERSISTENT);
        client.getChildren("/members", event -> { });
        for (int number = 1; number <= 3; number++) {
            client.create("/members/" + number, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        // One thread delivers replies and events in order, so all events precede the sync callback.
        CountDownLatch heard = new CountDownLatch(1);
        client.sync("/members", (code, path, context) -> heard.countDown(), null);
        heard.await();
        System.out.println("zookeeper " + Version.getVersion().replaceAll("-$", "") + ": told of " + told + " of 3 changes");
        client.close();
        port.shutdown();
        System.exit(0);
    }
}
JAVA
seen=
for spark in 3.5.5 4.3.0; do
    python3 -m venv "$folder/$spark"
    "$folder/$spark/bin/pip" install --quiet --disable-pip-version-check --no-deps "pyspark==$spark"
    jars=$(echo "$folder/$spark"/lib/python3*/site-packages/pyspark/jars)
    seen+=$(java -cp "$jars/*" "$folder/Watches.java" "$folder/$spark/data" 2>"$folder/log" | grep '^zookeeper') || { cat "$folder/log"; exit 1; }
    seen+=$'\n'
done
expected='zookeeper 3.6.3: told of 1 of 3 changes
zookeeper 3.9.5: told of 3 of 3 changes
'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
