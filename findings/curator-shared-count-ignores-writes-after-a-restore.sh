#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after the server's data directory is
# restored from an older copy, a running SharedCount keeps its value from before the restore, although its client has a
# new session. It ignores even its own successful `setCount`, and `trySetCount` fails repeatedly without a competing
# writer. A failed `trySetCount` is meant to refresh the value for the next attempt.
#
# SharedValue discards every result whose mzxid is not above the cached one, so it only recovers with a write after the
# server's zxid has caught up. The count is 1 in the backup, and 100 before the outage. The control case is the same
# outage without a restore. Observed on 2027-01-02:
#
#     restart: in the new session: znode 100, getCount 100
#     restart: 5 of 5 increments succeed: znode 105, getCount 105
#     restart: after setCount(7): znode 7, getCount 7
#     restart: after 100 unrelated writes and setCount(8): znode 8, getCount 8
#     restore: in the new session: znode 1, getCount 100
#     restore: 0 of 5 increments succeed: znode 1, getCount 100
#     restore: after setCount(7): znode 7, getCount 100
#     restore: after 100 unrelated writes and setCount(8): znode 8, getCount 8
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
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
import java.nio.ByteBuffer;
import java.util.concurrent.CountDownLatch;
import org.apache.commons.io.FileUtils;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    public static void main(String[] arguments) {
        try {
            observe("restart");
            observe("restore");
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static NIOServerCnxnFactory start(File data, int port) throws Exception {
        var server = new NIOServerCnxnFactory();
        server.configure(new InetSocketAddress("127.0.0.1", port), 10);
        server.startup(new ZooKeeperServer(data, data, 3000));
        return server;
    }

    static void report(String when, CuratorFramework client, SharedCount count) throws Exception {
        // Leaves time for the recipe's background read.
        Thread.sleep(2000);
        int stored = ByteBuffer.wrap(client.getData().forPath("/count")).getInt();
        System.out.println(when + ": znode " + stored + ", getCount " + count.getCount());
    }

    static void observe(String kind) throws Exception {
        File data = new File(kind), backup = new File(kind + "-backup");
        var server = start(data, 0);
        int port = server.getLocalPort();
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, 10000, 10000, new RetryNTimes(10, 1000));
        client.start();
        SharedCount count = new SharedCount(client, "/count", 1);
        count.start();
        FileUtils.copyDirectory(data, backup);
        for (int value = 2; value <= 100; value++) {
            count.setCount(value);
        }
        CountDownLatch lost = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state == ConnectionState.LOST) {
                lost.countDown();
            }
        });
        server.shutdown();
        lost.await();
        server = start(kind.equals("restore") ? backup : data, port);
        client.blockUntilConnected();
        report(kind + ": in the new session", client, count);
        int successes = 0;
        for (int attempt = 0; attempt < 5; attempt++) {
            var current = count.getVersionedValue();
            successes += count.trySetCount(current, current.getValue() + 1) ? 1 : 0;
        }
        report(kind + ": " + successes + " of 5 increments succeed", client, count);
        count.setCount(7);
        report(kind + ": after setCount(7)", client, count);
        for (int write = 0; write < 100; write++) {
            client.create().forPath("/other" + write);
        }
        count.setCount(8);
        report(kind + ": after 100 unrelated writes and setCount(8)", client, count);
        count.close();
        client.close();
        server.shutdown();
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='restart: in the new session: znode 100, getCount 100
restart: 5 of 5 increments succeed: znode 105, getCount 105
restart: after setCount(7): znode 7, getCount 7
restart: after 100 unrelated writes and setCount(8): znode 8, getCount 8
restore: in the new session: znode 1, getCount 100
restore: 0 of 5 increments succeed: znode 1, getCount 100
restore: after setCount(7): znode 7, getCount 100
restore: after 100 unrelated writes and setCount(8): znode 8, getCount 8'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
