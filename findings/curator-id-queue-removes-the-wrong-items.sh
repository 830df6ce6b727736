#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): DistributedIdQueue.remove does not find an item whose ID contains a
# slash or a vertical bar, and removes that item when it is given a different ID. Curator documents that remove deletes the
# items with the given ID, and put accepts any ID that is not empty.
#
# put replaces both characters with an underscore in the znode's name, but remove compares the name with the unchanged ID.
# So a cancelled item is still delivered, and an item that was never cancelled is lost. This script queues the IDs eu/1,
# us/1, us_1 and last, cancels eu/1 and us_1, and then starts a consumer. Observed on 2026-12-28:
#
#     curator 5.4.0: remove(eu/1) returns 0
#     curator 5.4.0: remove(us_1) returns 2
#     curator 5.4.0: the consumer receives [eu/1, last]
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
        var producer = builder(client, "/queue", null).buildIdQueue();
        producer.start();
        for (String id : List.of("eu/1", "us/1", "us_1", "last")) {
            producer.put(id, id);
        }
        for (String id : List.of("eu/1", "us_1")) {
            System.out.println("curator 5.4.0: remove(" + id + ") returns " + producer.remove(id));
        }
        BlockingQueue<String> delivered = new LinkedBlockingQueue<>();
        builder(client, "/queue", delivered::add).buildIdQueue().start();
        List<String> received = new ArrayList<>();
        while (!received.contains("last")) {
            received.add(delivered.take());
        }
        System.out.println("curator 5.4.0: the consumer receives " + received);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: remove(eu/1) returns 0
curator 5.4.0: remove(us_1) returns 2
curator 5.4.0: the consumer receives [eu/1, last]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
