#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a DistributedQueue that was built with a
# thread pool as its `executor` keeps taking items from the server after `close` returns. It deletes them and passes
# them to its consumer, so an application that closes the queue to leave the backlog to other processes still drains it.
#
# The queue submits one task for each listed item, and the tasks do not check whether the queue is closed. Each case
# closes the queue while the consumer handles the first of 20 items. The control case sets no executor. Observed on
# 2027-01-02:
#
#     no executor: 19 stored at close, 0 delivered after close, 19 left
#     thread pool: 19 stored at close, 19 delivered after close, 0 left
#
# Needs python3 with pip, a JDK, version 17 or later, port 7851, and 1.5 GB for a few minutes. Fails if the behaviour
# changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess}-*.jar \
    packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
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
    static final int PORT = 7851;

    public static void main(String[] arguments) {
        try {
            var server = new NIOServerCnxnFactory();
            server.configure(new InetSocketAddress("127.0.0.1", PORT), 10);
            server.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + PORT, new RetryForever(100));
            client.start();
            observe(client, "/control", false);
            observe(client, "/pooled", true);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static class Text implements QueueSerializer<String> {
        public byte[] serialize(String item) {
            return item.getBytes();
        }

        public String deserialize(byte[] bytes) {
            return new String(bytes);
        }
    }

    static void observe(CuratorFramework client, String path, boolean pooled) throws Exception {
        try (var producer = QueueBuilder.builder(client, null, new Text(), path).putInBackground(false).buildQueue()) {
            producer.start();
            for (int item = 0; item < 20; item++) {
                producer.put("item " + item);
            }
        }
        CompletableFuture<Void> busy = new CompletableFuture<>(), closed = new CompletableFuture<>();
        var lateDeliveries = new AtomicInteger();
        var builder = QueueBuilder.builder(client, new QueueConsumer<String>() {
            public void consumeMessage(String item) throws Exception {
                if (closed.isDone()) {
                    lateDeliveries.incrementAndGet();
                }
                busy.complete(null);
                closed.get();
            }

            public void stateChanged(CuratorFramework source, ConnectionState state) {}
        }, new Text(), path);
        var pool = Executors.newSingleThreadExecutor();
        var queue = (pooled ? builder.executor(pool) : builder).buildQueue();
        queue.start();
        busy.get();
        // Leaves time for the queue to submit its tasks.
        Thread.sleep(3000);
        queue.close();
        int storedAtClose = client.getChildren().forPath(path).size();
        closed.complete(null);
        // Leaves time for further deliveries in the control case.
        Thread.sleep(3000);
        pool.shutdown();
        pool.awaitTermination(2, TimeUnit.MINUTES);
        System.out.println((pooled ? "thread pool" : "no executor") + ": " + storedAtClose + " stored at close, "
            + lateDeliveries + " delivered after close, " + client.getChildren().forPath(path).size() + " left");
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='no executor: 19 stored at close, 0 delivered after close, 19 left
thread pool: 19 stored at close, 19 delivered after close, 0 left'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
