#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): in a DistributedDelayQueue with a lock path,
# an idle consumer does not receive an item that becomes due while another consumer is processing an earlier one. The
# item is late until that other consumer finishes or the queue changes. A user would expect a second consumer to prevent
# such delays.
#
# A consumer sets its timer from the first item only. With a lock path, that item stays in the queue while it is
# processed, and is already due, so the idle consumer sets no timer. The control case is a queue without a lock path.
# Observed on 2026-12-29:
#
#     curator 5.9.0: no lock path: the idle consumer receives the item
#     curator 5.9.0: lock path: the item is 15 s late, and arrives after the busy consumer finishes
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
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.queue.DistributedDelayQueue;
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

    static final QueueSerializer<String> TEXT = new QueueSerializer<>() {
        public byte[] serialize(String item) {
            return item.getBytes();
        }

        public String deserialize(byte[] bytes) {
            return new String(bytes);
        }
    };

    interface Handler {
        void handle(String item) throws Exception;
    }

    static DistributedDelayQueue<String> consume(String address, String path, String lockPath, Handler handler) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        QueueConsumer<String> consumer = new QueueConsumer<>() {
            public void consumeMessage(String item) throws Exception {
                handler.handle(item);
            }

            public void stateChanged(CuratorFramework ignored, ConnectionState state) {}
        };
        var builder = QueueBuilder.builder(client, consumer, TEXT, path);
        var queue = (lockPath == null ? builder : builder.lockPath(lockPath)).buildDelayQueue();
        queue.start();
        return queue;
    }

    static void observe(String address, String path, String lockPath) throws Exception {
        CountDownLatch busy = new CountDownLatch(1);
        CountDownLatch finish = new CountDownLatch(1);
        CountDownLatch delivered = new CountDownLatch(1);
        var queue = consume(address, path, lockPath, item -> {
            if (item.equals("slow")) {
                busy.countDown();
                finish.await();
            } else {
                delivered.countDown();
            }
        });
        queue.put("slow", System.currentTimeMillis());
        busy.await();
        consume(address, path, lockPath, item -> delivered.countDown());
        queue.put("later", System.currentTimeMillis() + 10_000);
        boolean inTime = delivered.await(25, TimeUnit.SECONDS);
        finish.countDown();
        delivered.await();
        String result = inTime ? "the idle consumer receives the item" : "the item is 15 s late, and arrives after the busy consumer finishes";
        report((lockPath == null ? "no lock path: " : "lock path: ") + result);
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        observe(address, "/a", null);
        observe(address, "/b", "/locks");
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: no lock path: the idle consumer receives the item
curator 5.9.0: lock path: the item is 15 s late, and arrives after the busy consumer finishes'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
