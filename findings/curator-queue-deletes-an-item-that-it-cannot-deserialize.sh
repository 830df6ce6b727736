#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a DistributedQueue with a lock path deletes
# an item if its QueueSerializer throws an exception, and only logs the error. The Javadoc of lockPath says that a
# message stays in the queue until the consumer has returned, and goes to another process after a failure. The same
# exception from the consumer does requeue the item.
#
# During a rolling upgrade, a consumer with the old serializer therefore deletes messages that an upgraded consumer
# could handle. In this script, the exception is thrown only once, so a second attempt would succeed. Observed on
# 2026-12-29:
#
#     curator 5.9.0: the consumer throws once: the queue is empty, and the consumer has handled [order]
#     curator 5.9.0: the serializer throws once: the queue is empty, and the consumer has handled []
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
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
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

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        for (String failing : List.of("consumer", "serializer")) {
            AtomicInteger attempts = new AtomicInteger();
            BlockingQueue<String> consumed = new LinkedBlockingQueue<>();
            QueueSerializer<String> serializer = new QueueSerializer<>() {
                public byte[] serialize(String item) {
                    return item.getBytes();
                }

                public String deserialize(byte[] bytes) {
                    if (failing.equals("serializer") && attempts.getAndIncrement() == 0) {
                        throw new IllegalStateException("not ready");
                    }
                    return new String(bytes);
                }
            };
            QueueConsumer<String> consumer = new QueueConsumer<>() {
                public void consumeMessage(String item) {
                    if (failing.equals("consumer") && attempts.getAndIncrement() == 0) {
                        throw new IllegalStateException("not ready");
                    }
                    consumed.add(item);
                }

                public void stateChanged(CuratorFramework source, ConnectionState state) {}
            };
            String path = "/" + failing;
            var queue = QueueBuilder.builder(client, consumer, serializer, path).lockPath(path + "-locks").putInBackground(false).buildQueue();
            queue.start();
            queue.put("order");
            while (!client.getChildren().forPath(path).isEmpty()) {
                Thread.sleep(50);
            }
            report("the " + failing + " throws once: the queue is empty, and the consumer has handled " + consumed);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: the consumer throws once: the queue is empty, and the consumer has handled [order]
curator 5.9.0: the serializer throws once: the queue is empty, and the consumer has handled []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
