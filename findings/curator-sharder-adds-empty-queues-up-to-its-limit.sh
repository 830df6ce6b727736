#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): while one queue of a QueueSharder is at its
# threshold, the sharder adds another queue at every check, until it reaches `maxQueues`. The Javadoc says that reaching
# the threshold adds a queue; here five items cause nine empty queues to be added.
#
# The check does not consider whether another queue has room. The sharder never removes a queue, and every instance
# starts all of them, so a temporary backlog permanently raises the number of consumers. The control case stays one item
# below the threshold. Observed on 2026-12-31:
#
#     threshold 5, 4 items: queue sizes [4]
#     threshold 5, 5 items: queue sizes [5, 0, 0, 0, 0, 0, 0, 0, 0, 0]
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
import java.util.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.queue.*;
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
        for (int items : List.of(4, 5)) {
            var policies = QueueSharderPolicies.builder().newQueueThreshold(5).maxQueues(10).thresholdCheckMs(200);
            QueueAllocator<String, DistributedQueue<String>> allocator = (framework, path) ->
                QueueBuilder.builder(framework, null, new Text(), path).putInBackground(false).buildQueue();
            var sharder = new QueueSharder<>(client, allocator, "/queues" + items, "/leader" + items, policies.build());
            sharder.start();
            for (int item = 0; item < items; item++) sharder.getQueue().put("item");
            Thread.sleep(15000);
            var sizes = new ArrayList<Integer>();
            for (String path : sharder.getQueuePaths()) sizes.add(client.getChildren().forPath(path).size());
            sizes.sort(Comparator.reverseOrder());
            System.out.println("threshold 5, " + items + " items: queue sizes " + sizes);
            sharder.close();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='threshold 5, 4 items: queue sizes [4]
threshold 5, 5 items: queue sizes [5, 0, 0, 0, 0, 0, 0, 0, 0, 0]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
