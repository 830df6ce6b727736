#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): an item of a DistributedPriorityQueue moves ahead of more urgent items
# once a consumer has thrown an exception for it. Curator documents that lower priority numbers are delivered first.
#
# With a lock path, the default error mode requeues the item. The priority is stored only in the znode's name, and the new
# znode is named without it, so it sorts before the others. In this script, an item with priority 9 is queued first, and
# items with priorities 1 and -1 follow. Then a new consumer drains the queue. Observed on 2026-12-28:
#
#     curator 5.4.0: without a failure, the znode is queue-100000009<sequence> and the order is [-1, 1, 9]
#     curator 5.4.0: after a failure, the znode is queue-<sequence> and the order is [9, -1, 1]
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper \
    guava curator-client curator-framework curator-recipes)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static CuratorFramework connect(int port) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    // Without a handler, the queue is only a producer.
    static QueueBuilder<String> builder(CuratorFramework client, String path, Consumer<String> handler) {
        QueueConsumer<String> consumer = new QueueConsumer<>() {
            public void consumeMessage(String item) { handler.accept(item); }
            public void stateChanged(CuratorFramework source, ConnectionState state) {}
        };
        QueueSerializer<String> text = new QueueSerializer<>() {
            public byte[] serialize(String item) { return item.getBytes(); }
            public String deserialize(byte[] bytes) { return new String(bytes); }
        };
        return QueueBuilder.builder(client, handler == null ? null : consumer, text, path).putInBackground(false);
    }

    public static void main(String[] arguments) {
        try {
            run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        CuratorFramework client = connect(port.getLocalPort());
        for (boolean fail : List.of(false, true)) {
            String path = "/queue-" + fail, locks = "/locks-" + fail;
            var producer = builder(client, path, null).buildPriorityQueue(0);
            producer.start();
            producer.put("9", 9);
            if (fail) {
                BlockingQueue<String> attempts = new LinkedBlockingQueue<>();
                Consumer<String> failing = item -> {
                    attempts.add(item);
                    throw new IllegalStateException("try again later");
                };
                try (var other = connect(port.getLocalPort()); var queue = builder(other, path, failing).lockPath(locks).buildPriorityQueue(0)) {
                    queue.start();
                    attempts.take();
                    attempts.take(); // The second delivery proves that the item was requeued.
                }
            }
            String znode = client.getChildren().forPath(path).get(0).replaceAll("[0-9]{10}$", "<sequence>");
            producer.put("1", 1);
            producer.put("-1", -1);
            BlockingQueue<String> delivered = new LinkedBlockingQueue<>();
            builder(client, path, delivered::add).lockPath(locks).buildPriorityQueue(0).start();
            var order = List.of(delivered.take(), delivered.take(), delivered.take());
            System.out.println("curator 5.4.0: " + (fail ? "after" : "without") + " a failure, the znode is " + znode + " and the order is " + order);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: without a failure, the znode is queue-100000009<sequence> and the order is [-1, 1, 9]
curator 5.4.0: after a failure, the znode is queue-<sequence> and the order is [9, -1, 1]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
