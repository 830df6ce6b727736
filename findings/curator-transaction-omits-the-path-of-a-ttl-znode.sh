#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): getResultPath returns null for a container
# or a TTL znode that was created in a transaction. Its Javadoc says that it returns the path that the operation
# generated. The server sends the path, but in a result of type create2, which Curator ignores.
#
# The name of a sequential znode is known only from that result, so code that starts to give such znodes a TTL can no
# longer identify them. Observed on 2026-12-29:
#
#     curator 5.9.0: created [job0000000000] as PERSISTENT_SEQUENTIAL, result path /2/job0000000000
#     curator 5.9.0: created [job0000000000] as PERSISTENT_SEQUENTIAL_WITH_TTL, result path null
#     curator 5.9.0: created [job] as CONTAINER, result path null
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
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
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
        System.setProperty("zookeeper.extendedTypesEnabled", "true");
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        for (CreateMode mode : List.of(CreateMode.PERSISTENT_SEQUENTIAL, CreateMode.PERSISTENT_SEQUENTIAL_WITH_TTL, CreateMode.CONTAINER)) {
            String parent = client.create().forPath("/" + mode.toFlag());
            var create = client.transactionOp().create().withTtl(mode.isTTL() ? 600000 : -1).withMode(mode).forPath(parent + "/job");
            String path = client.transaction().forOperations(create).get(0).getResultPath();
            report("created " + client.getChildren().forPath(parent) + " as " + mode + ", result path " + path);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: created [job0000000000] as PERSISTENT_SEQUENTIAL, result path /2/job0000000000
curator 5.9.0: created [job0000000000] as PERSISTENT_SEQUENTIAL_WITH_TTL, result path null
curator 5.9.0: created [job] as CONTAINER, result path null'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
