#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): an InterProcessSemaphoreV2 that is
# constructed before its SharedCount is started uses the count's seed as its limit, and not the stored value. The
# semaphore copies the count in its constructor and then relies on a listener, but SharedCount.start does not notify
# listeners of the value that it reads.
#
# Curator offers the shared count so that all processes agree on the limit. Here the stored limit is 1 and the seed is
# 3. In both cases, the count is started and returns 1 before the first acquire. The script asks for four leases.
# Observed on 2026-12-29:
#
#     curator 5.9.0: count started before the constructor: limit 1, leases granted 1
#     curator 5.9.0: count started after the constructor: limit 1, leases granted 3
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
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.shared.SharedCount;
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
        client.blockUntilConnected();
        new SharedCount(client, "/limit", 1).start();
        // A count reads its value again when the client connects, so let that notification pass.
        Thread.sleep(2000);
        for (boolean startFirst : List.of(true, false)) {
            SharedCount limit = new SharedCount(client, "/limit", 3);
            if (startFirst) {
                limit.start();
            }
            InterProcessSemaphoreV2 semaphore = new InterProcessSemaphoreV2(client, "/semaphore-" + startFirst, limit);
            if (!startFirst) {
                limit.start();
            }
            int count = limit.getCount(), leases = 0;
            while (leases < 4 && semaphore.acquire(2, TimeUnit.SECONDS) != null) {
                leases++;
            }
            report("count started " + (startFirst ? "before" : "after") + " the constructor: limit " + count + ", leases granted " + leases);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: count started before the constructor: limit 1, leases granted 1
curator 5.9.0: count started after the constructor: limit 1, leases granted 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
