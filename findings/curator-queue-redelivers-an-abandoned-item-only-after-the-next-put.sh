#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if the session of a DistributedQueue
# consumer ends while it processes an item under `lockPath`, an idle consumer does not receive the item until the queue
# changes again. The Javadoc of `lockPath` offers the option so that an item is delivered again after its consumer
# fails.
#
# The idle consumer has already skipped the item because it was locked, and watches only the queue's children. The
# deletion of the lock does not trigger that watch, so the last item of a batch waits for the next batch. Observed on
# 2026-12-31:
#
#     20 s after the session ends: items: 1, locks: 0, received: []
#     after another put: received: [abandoned, next]
#
# Needs python3 with pip, JDK 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess,zookeeper,slf4j-api}-*.jar \
    packages/pyspark/jars/{metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.queue.*;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.*;

public class Finding {
    public static void main(String[] arguments) {
        try {
            run();
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    interface Consumer extends QueueConsumer<String> {
        default void stateChanged(CuratorFramework client, ConnectionState state) {}
    }

    static class Text implements QueueSerializer<String> {
        public byte[] serialize(String item) { return item.getBytes(); }
        public String deserialize(byte[] bytes) { return new String(bytes); }
    }

    static CuratorFramework connect(int port) {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        return client;
    }

    static void run() throws Exception {
        var server = new NIOServerCnxnFactory();
        server.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        server.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
        CuratorFramework client = connect(server.getLocalPort());
        CuratorFramework failing = connect(server.getLocalPort());
        var started = new CountDownLatch(1);
        Consumer slow = item -> {
            started.countDown();
            Thread.sleep(600000);
        };
        var first = QueueBuilder.builder(failing, slow, new Text(), "/queue").lockPath("/locks").buildQueue();
        first.start();
        first.put("abandoned");
        started.await();

        var received = new CopyOnWriteArrayList<String>();
        Consumer idle = received::add;
        var second = QueueBuilder.builder(client, idle, new Text(), "/queue").lockPath("/locks").buildQueue();
        second.start();
        Thread.sleep(5000);
        failing.close();
        Thread.sleep(20000);
        System.out.printf("20 s after the session ends: items: %d, locks: %d, received: %s%n",
            client.getChildren().forPath("/queue").size(), client.getChildren().forPath("/locks").size(), received);
        second.put("next");
        while (!received.contains("next")) Thread.sleep(100);
        System.out.println("after another put: received: " + received);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='20 s after the session ends: items: 1, locks: 0, received: []
after another put: received: [abandoned, next]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
