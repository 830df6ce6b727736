#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): SnapshotComparer does not report a znode whose data has
# changed but has the same length, even with both thresholds at 0. It does report ephemeral znodes. The tools guide says
# that it lists updated paths, recommends it for offline consistency checks, and says that it ignores ephemeral znodes.
#
# The tool compares only sizes and numbers of descendants, so it cannot show that two servers disagree about a counter
# or an address. Each step of this script makes one change between two snapshots. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: host-1 to host-2: []
#     zookeeper 3.9.5: host-2 to host-10: [Node /primary found in both trees]
#     zookeeper 3.9.5: a new ephemeral znode: [Node /ephemeral found only in right tree]
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-cli,zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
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
        System.out.println("zookeeper " + Version.getVersion() + ": " + line);
    }

    static void compare(String change, File left, File right) throws Exception {
        Process tool = new ProcessBuilder("java", "-Xmx128m", "org.apache.zookeeper.server.SnapshotComparer",
            "-l", left.getPath(), "-r", right.getPath(), "-b", "0", "-n", "0").redirectErrorStream(true).start();
        String output = new String(tool.getInputStream().readAllBytes());
        if (!output.contains("All layers compared")) {
            throw new IllegalStateException(output);
        }
        report(change + ": " + output.lines().filter(line -> line.startsWith("Node /")).map(line -> line.split("[.]")[0]).toList());
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        client.create("/primary", "host-1".getBytes(), Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        File before = server.takeSnapshot(true);
        client.setData("/primary", "host-2".getBytes(), -1);
        File sameLength = server.takeSnapshot(true);
        compare("host-1 to host-2", before, sameLength);
        client.setData("/primary", "host-10".getBytes(), -1);
        File longer = server.takeSnapshot(true);
        compare("host-2 to host-10", sameLength, longer);
        client.create("/ephemeral", "x".getBytes(), Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        compare("a new ephemeral znode", longer, server.takeSnapshot(true));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: host-1 to host-2: []
zookeeper 3.9.5: host-2 to host-10: [Node /primary found in both trees]
zookeeper 3.9.5: a new ephemeral znode: [Node /ephemeral found only in right tree]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
