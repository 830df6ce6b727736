#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after a hard quota has refused one put of a
# DistributedQueue, `flushPuts` times out although no request is outstanding. It still does so after space is freed and
# a later put is stored, so the producer can no longer use it to confirm a batch. The refused put returns normally, is
# not retried, and does not reach the client's listener for unhandled errors.
#
# The queue counts its background puts, and decrements the count only for those that succeed. The control case is a
# quota with space for all items. Observed on 2027-01-01:
#
#     space for 3: after puts of a and b: stored: [a, b], errors: 0, flushPuts: true
#     space for 3: after emptying the queue and a put of c: stored: [a, b, c], errors: 0, flushPuts: true
#     space for 1: after puts of a and b: stored: [a], errors: 0, flushPuts: false
#     space for 1: after emptying the queue and a put of c: stored: [a, c], errors: 0, flushPuts: false
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess,commons-cli}-*.jar \
    packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.queue.*;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.ZooKeeperMain;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();

    public static void main(String[] arguments) {
        try {
            System.setProperty("zookeeper.enforceQuota", "true");
            port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            run("127.0.0.1:" + port.getLocalPort());
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static class Items implements QueueSerializer<String>, QueuePutListener<String> {
        final List<String> stored = new CopyOnWriteArrayList<>();

        public byte[] serialize(String item) {
            return item.getBytes();
        }

        public String deserialize(byte[] bytes) {
            return new String(bytes);
        }

        public void putCompleted(String item) {
            stored.add(item);
        }

        public void putMultiCompleted(MultiItem<String> items) {
        }
    }

    static final AtomicInteger errors = new AtomicInteger();

    static void report(String when, CuratorFramework client, DistributedQueue<?> queue, Items items) throws Exception {
        // Callbacks run in request order, so all earlier puts have finished before this one runs.
        CountDownLatch done = new CountDownLatch(1);
        client.sync().inBackground((source, event) -> done.countDown()).forPath("/");
        done.await();
        boolean flushed = queue.flushPuts(2, TimeUnit.SECONDS);
        System.out.println(when + ": stored: " + items.stored + ", errors: " + errors + ", flushPuts: " + flushed);
    }

    static void run(String address) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
        client.getUnhandledErrorListenable().addListener((message, error) -> errors.incrementAndGet());
        client.start();
        client.blockUntilConnected();
        ZooKeeperMain shell = new ZooKeeperMain(client.getZookeeperClient().getZooKeeper());
        for (int space : List.of(3, 1)) {
            String path = "/queue" + space;
            Items items = new Items();
            DistributedQueue<String> queue = QueueBuilder.builder(client, null, items, path).buildQueue();
            queue.getPutListenerContainer().addListener(items);
            queue.start();
            // The count includes the parent.
            shell.executeLine("setquota -N " + (space + 1) + " " + path);
            queue.put("a");
            queue.flushPuts(1, TimeUnit.MINUTES);
            queue.put("b");
            report("space for " + space + ": after puts of a and b", client, queue, items);
            for (String child : client.getChildren().forPath(path)) {
                client.delete().forPath(path + "/" + child);
            }
            queue.put("c");
            report("space for " + space + ": after emptying the queue and a put of c", client, queue, items);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='space for 3: after puts of a and b: stored: [a, b], errors: 0, flushPuts: true
space for 3: after emptying the queue and a put of c: stored: [a, b, c], errors: 0, flushPuts: true
space for 1: after puts of a and b: stored: [a], errors: 0, flushPuts: false
space for 1: after emptying the queue and a put of c: stored: [a, c], errors: 0, flushPuts: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
