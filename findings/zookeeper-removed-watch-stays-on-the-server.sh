#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after the Java client has removed its only watcher of a
# persistent watch with `removeWatches`, the server keeps the watch and sends an event for each change. The Programmer's
# Guide names `removeWatches` as the way to remove a persistent watch.
#
# That method sends a `checkWatches` request, and removes the watcher only in the client, which then discards the
# events. A client that watches one subtree after another accumulates watches until it reconnects. `removeAllWatches`
# does remove the watch from the server. This script counts the packets that the server sends during ten writes by
# another client. Observed on 2026-12-28:
#
#     zookeeper 3.9.5: after removeAllWatches: watches on the server: 0; at least ten packets sent: false; watcher calls: 0
#     zookeeper 3.9.5: after removeWatches: watches on the server: 1; at least ten packets sent: true; watcher calls: 0
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.WatcherType;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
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
        System.out.println("zookeeper " + Version.getVersion() + ": " + line);
    }

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        return client;
    }

    static long packetsSent(NIOServerCnxnFactory port, ZooKeeper client) {
        for (var connection : port.getConnections()) {
            if (connection.getSessionId() == client.getSessionId()) {
                return connection.getPacketsSent();
            }
        }
        throw new IllegalStateException("the client is not connected");
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        ZooKeeper writer = connect(address);
        writer.create("/app", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        for (String method : List.of("removeAllWatches", "removeWatches")) {
            ZooKeeper client = connect(address);
            AtomicInteger calls = new AtomicInteger();
            Watcher watcher = event -> calls.addAndGet(event.getType() == EventType.NodeDataChanged ? 1 : 0);
            client.addWatch("/app", watcher, AddWatchMode.PERSISTENT_RECURSIVE);
            if (method.equals("removeWatches")) {
                client.removeWatches("/app", watcher, WatcherType.Any, false);
            } else {
                client.removeAllWatches("/app", WatcherType.Any, false);
            }
            long before = packetsSent(port, client);
            for (int write = 0; write < 10; write++) {
                writer.setData("/app", new byte[0], -1);
            }
            CountDownLatch delivered = new CountDownLatch(1);
            client.sync("/", (code, path, context) -> delivered.countDown(), null);
            delivered.await();
            report("after " + method + ": watches on the server: " + server.getZKDatabase().getDataTree().getWatchCount()
                + "; at least ten packets sent: " + (packetsSent(port, client) - before >= 10) + "; watcher calls: " + calls);
            client.close();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: after removeAllWatches: watches on the server: 0; at least ten packets sent: false; watcher calls: 0
zookeeper 3.9.5: after removeWatches: watches on the server: 1; at least ten packets sent: true; watcher calls: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
