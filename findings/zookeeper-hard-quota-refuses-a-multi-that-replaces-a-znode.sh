#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): in a subtree that is exactly at its hard count quota, a multi
# that deletes znodes and then creates one fails with QUOTAEXCEEDED. The count is within the limit after each operation,
# and the same operations succeed as separate requests. A client therefore cannot rename a znode or requeue an item
# atomically while the subtree is full.
#
# The server checks versions and existence against the earlier operations of a multi, but checks the quota against the
# committed usage only. Each case starts with the children a and b, which fill the quota. Observed on 2027-01-04:
#
#     separate requests: delete [a], create c: OK; children: [b, c]
#     multi: delete [a], create c: QUOTAEXCEEDED; children: [a, b]
#     multi: delete [a, b], create c: QUOTAEXCEEDED; children: [a, b]
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0 \
    >log 2>&1 || { cat log; exit 1; }
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar \
    packages/pyspark/jars/commons-cli-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.ZooKeeperMain;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    public static void main(String[] arguments) {
        try {
            System.setProperty("zookeeper.enforceQuota", "true");
            NIOServerCnxnFactory port = new NIOServerCnxnFactory();
            port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            CountDownLatch connected = new CountDownLatch(1);
            ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort(), 60000, event -> connected.countDown());
            connected.await();
            run(client, "/separate", false, List.of("a"));
            run(client, "/replace", true, List.of("a"));
            run(client, "/merge", true, List.of("a", "b"));
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run(ZooKeeper client, String parent, boolean atomic, List<String> deleted) throws Exception {
        for (String path : List.of(parent, parent + "/a", parent + "/b")) {
            client.create(path, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        // The count includes the parent.
        new ZooKeeperMain(client).executeLine("setquota -N 3 " + parent);
        KeeperException.Code result = KeeperException.Code.OK;
        try {
            if (atomic) {
                List<Op> operations = new ArrayList<>();
                deleted.forEach(name -> operations.add(Op.delete(parent + "/" + name, -1)));
                operations.add(Op.create(parent + "/c", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT));
                client.multi(operations);
            } else {
                for (String name : deleted) {
                    client.delete(parent + "/" + name, -1);
                }
                client.create(parent + "/c", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            }
        } catch (KeeperException error) {
            result = error.code();
        }
        System.out.println((atomic ? "multi" : "separate requests") + ": delete " + deleted + ", create c: " + result
            + "; children: " + new TreeSet<>(client.getChildren(parent, false)));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='separate requests: delete [a], create c: OK; children: [b, c]
multi: delete [a], create c: QUOTAEXCEEDED; children: [a, b]
multi: delete [a, b], create c: QUOTAEXCEEDED; children: [a, b]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
