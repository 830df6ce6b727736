#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): if the consumer of a DistributedQueue throws an exception for one item
# of a putMulti, the items after it are never delivered. With separate puts, only the failed item is lost. This affects a
# queue without a lock path.
#
# The loop over the items stops at the exception so that the znode can be requeued, because the error mode is REQUEUE. But
# without a lock path, the znode has already been deleted and nothing is requeued, and setErrorMode refuses to change the
# mode. In this script, the consumer throws for item b. Observed on 2026-12-28:
#
#     curator 5.4.0: with put, the consumer receives [a, b, c, d, last]
#     curator 5.4.0: with putMulti, the consumer receives [a, b, last]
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
import java.util.ArrayList;
import java.util.Iterator;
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
        for (String method : List.of("put", "putMulti")) {
            BlockingQueue<String> delivered = new LinkedBlockingQueue<>();
            var queue = builder(client, "/" + method, item -> {
                delivered.add(item);
                if (item.equals("b")) {
                    throw new IllegalStateException();
                }
            }).buildQueue();
            queue.start();
            Iterator<String> items = List.of("a", "b", "c", "d").iterator();
            if (method.equals("putMulti")) {
                queue.putMulti(() -> items.hasNext() ? items.next() : null);
            }
            while (items.hasNext()) {
                queue.put(items.next());
            }
            queue.put("last");
            List<String> received = new ArrayList<>();
            while (!received.contains("last")) {
                received.add(delivered.take());
            }
            System.out.println("curator 5.4.0: with " + method + ", the consumer receives " + received);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: with put, the consumer receives [a, b, c, d, last]
curator 5.4.0: with putMulti, the consumer receives [a, b, last]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
