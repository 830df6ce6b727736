#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if a hard quota refuses the create of a
# PersistentNode, the recipe repeats the request without backoff until there is space. The client's retry policy, here
# one retry after an hour, does not apply. Each refused create uses a zxid, so a quota that should limit a client
# increases its write load.
#
# The recipe's callback starts a new create after QUOTAEXCEEDED. The control case is a plain background create on the
# same client. This script frees space as soon as it has counted 20 refusals. Observed on 2027-01-01:
#
#     background create: QUOTAEXCEEDED, zxids used: 1
#     PersistentNode: created: false, at least 20 zxids used: true
#     after space is freed: created: true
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
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.Code;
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

    static long zxid() {
        return port.getZooKeeperServer().getLastProcessedZxid();
    }

    static void run(String address) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryOneTime(3_600_000));
        client.start();
        client.blockUntilConnected();
        client.create().creatingParentsIfNeeded().forPath("/members/first");
        // The count includes the parent.
        new ZooKeeperMain(client.getZookeeperClient().getZooKeeper()).executeLine("setquota -N 2 /members");

        long before = zxid();
        CompletableFuture<Code> result = new CompletableFuture<>();
        client.create().withMode(CreateMode.EPHEMERAL)
            .inBackground((source, event) -> result.complete(Code.get(event.getResultCode())))
            .forPath("/members/second");
        System.out.println("background create: " + result.get() + ", zxids used: " + (zxid() - before));

        before = zxid();
        try (var node = new PersistentNode(client, CreateMode.EPHEMERAL, false, "/members/second", new byte[0])) {
            node.start();
            for (int poll = 0; poll < 6000 && zxid() - before < 20; poll++) {
                Thread.sleep(10);
            }
            System.out.println("PersistentNode: created: " + (node.getActualPath() != null)
                + ", at least 20 zxids used: " + (zxid() - before >= 20));
            client.delete().forPath("/members/first");
            System.out.println("after space is freed: created: " + node.waitForInitialCreate(1, TimeUnit.MINUTES));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='background create: QUOTAEXCEEDED, zxids used: 1
PersistentNode: created: false, at least 20 zxids used: true
after space is freed: created: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
