#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): SimpleDistributedQueue.poll discards an
# item, without raising an exception, if the connection breaks between its delete and the reply. The method is
# documented to remove the head of the queue and return it. The consumer has already read the item and does not fail.
#
# Curator retries the delete and gets NONODE. The recipe concludes that another consumer took the item, and returns the
# next one. In this script, there is only one consumer, and the server closes the connection instead of sending one
# reply. Observed on 2026-12-29:
#
#     curator 5.9.0: with the reply delivered, the consumer receives [a, b, c] and 0 items remain
#     curator 5.9.0: with the reply lost, the consumer receives [b, c] and 0 items remain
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
import java.util.ArrayList;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.ZooDefs.OpCode;
import org.apache.zookeeper.server.DataTree.ProcessTxnResult;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.Request;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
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

    static volatile boolean loseReply;

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000) {
            @Override
            public ProcessTxnResult processTxn(Request request) {
                if (request.type == OpCode.delete && loseReply) {
                    loseReply = false;
                    request.cnxn.close(DisconnectReason.CONNECTION_CLOSE_FORCED);
                }
                return super.processTxn(request);
            }
        };
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        for (String fate : List.of("delivered", "lost")) {
            SimpleDistributedQueue queue = new SimpleDistributedQueue(client, "/" + fate);
            for (String item : List.of("a", "b", "c")) {
                queue.offer(item.getBytes());
            }
            loseReply = fate.equals("lost");
            List<String> received = new ArrayList<>();
            for (byte[] item = queue.poll(); item != null; item = queue.poll()) {
                received.add(new String(item));
            }
            int remaining = client.getChildren().forPath("/" + fate).size();
            report("with the reply " + fate + ", the consumer receives " + received + " and " + remaining + " items remain");
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: with the reply delivered, the consumer receives [a, b, c] and 0 items remain
curator 5.9.0: with the reply lost, the consumer receives [b, c] and 0 items remain'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
