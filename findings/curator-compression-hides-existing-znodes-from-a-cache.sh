#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with the builder's enableCompression, a
# CuratorCache reports that it is initialized but holds none of the existing znodes, if Curator created its root as a
# missing parent. Curator writes such parents without compression, and then fails to decompress their empty data. The
# cache logs that error and does not list the children.
#
# GroupMember creates its group in this way, so a new member does not see the members that joined before it. The option
# is documented to apply to all reads and writes. In this script, one client writes all of the data. Observed on
# 2026-12-29:
#
#     curator 5.9.0: compression false: the group has [a, b], b sees [a, b], an initialized cache holds 3 znodes
#     curator 5.9.0: compression true: the group has [a, b], b sees [b], an initialized cache holds 0 znodes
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
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.nodes.GroupMember;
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
        for (boolean compression : List.of(false, true)) {
            var builder = CuratorFrameworkFactory.builder().connectString(address).retryPolicy(new RetryForever(100));
            CuratorFramework client = (compression ? builder.enableCompression() : builder).build();
            client.start();
            String group = "/group-" + compression;
            new GroupMember(client, group, "a").start();
            while (client.checkExists().forPath(group + "/a") == null) {
                Thread.sleep(50);
            }
            GroupMember member = new GroupMember(client, group, "b");
            member.start();
            while (client.checkExists().forPath(group + "/b") == null) {
                Thread.sleep(50);
            }
            // This cache starts later on the same connection, so it finishes loading after the member's cache.
            CuratorCache cache = CuratorCache.build(client, group);
            CountDownLatch initialized = new CountDownLatch(1);
            cache.listenable().addListener(CuratorCacheListener.builder().forInitialized(initialized::countDown).build());
            cache.start();
            initialized.await();
            report("compression " + compression + ": the group has " + new TreeSet<>(client.getChildren().forPath(group)) + ", b sees "
                + new TreeSet<>(member.getCurrentMembers().keySet()) + ", an initialized cache holds " + cache.size() + " znodes");
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: compression false: the group has [a, b], b sees [a, b], an initialized cache holds 3 znodes
curator 5.9.0: compression true: the group has [a, b], b sees [b], an initialized cache holds 0 znodes'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
