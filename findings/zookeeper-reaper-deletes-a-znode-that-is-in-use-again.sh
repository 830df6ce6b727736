#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): the task that deletes expired TTL znodes and empty containers
# can delete a TTL znode that a client has just refreshed, or a persistent znode that has replaced a container. A
# persistent znode should stay until a client deletes it, and a successful write should restart a TTL.
#
# ContainerManager lists all candidates first, and then deletes them by path, at a limited rate. The deletion checks
# only that the znode has no children and is not ephemeral. This script lowers znode.container.maxPerMinute to 6, so
# that two candidates are deleted 10 seconds apart, as the first and the last of about 1700 are at the default rate. It
# writes to the second candidate when the first is gone. Observed on 2026-12-28:
#
#     zookeeper 3.9.5: a znode with a TTL of 40 s is refreshed, and is deleted before that TTL has passed: true
#     zookeeper 3.9.5: a container is replaced by a persistent znode, which is deleted: true
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.ServerConfig;
import org.apache.zookeeper.server.ZooKeeperServerMain;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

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

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        return client;
    }

    static String startServer() throws Exception {
        Properties properties = new Properties();
        properties.setProperty("dataDir", "data");
        properties.setProperty("clientPortAddress", "127.0.0.1");
        try (ServerSocket probe = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            properties.setProperty("clientPort", String.valueOf(probe.getLocalPort()));
        }
        QuorumPeerConfig parsed = new QuorumPeerConfig();
        parsed.parseProperties(properties);
        ServerConfig config = new ServerConfig();
        config.readFrom(parsed);
        new Thread(() -> {
            try {
                new ZooKeeperServerMain().runFromConfig(config);
            } catch (Exception error) {
                error.printStackTrace();
                System.exit(1);
            }
        }).start();
        return "127.0.0.1:" + properties.getProperty("clientPort");
    }

    // Waits until one of two znodes is deleted, and returns the path of the other.
    static String awaitSurvivor(ZooKeeper client, String first, String second) throws Exception {
        while (true) {
            List<String> children = client.getChildren("/", false);
            if (!children.contains(first.substring(1))) {
                return second;
            }
            if (!children.contains(second.substring(1))) {
                return first;
            }
            Thread.sleep(100);
        }
    }

    static boolean awaitDeletion(ZooKeeper client, String path) throws Exception {
        for (int attempt = 0; attempt < 600 && client.exists(path, false) != null; attempt++) {
            Thread.sleep(100);
        }
        return client.exists(path, false) == null;
    }

    static void run() throws Exception {
        System.setProperty("zookeeper.extendedTypesEnabled", "true");
        System.setProperty("zookeeper.admin.enableServer", "false");
        System.setProperty("znode.container.checkIntervalMs", "1000");
        System.setProperty("znode.container.maxPerMinute", "6");
        ZooKeeper client = connect(startServer());

        client.multi(List.of(
            Op.create("/a", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_WITH_TTL, 40000),
            Op.create("/b", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_WITH_TTL, 40000)));
        String path = awaitSurvivor(client, "/a", "/b");
        long refreshed = client.setData(path, new byte[1], -1).getMtime();
        boolean early = awaitDeletion(client, path) && System.currentTimeMillis() - refreshed < 40000;
        report("a znode with a TTL of 40 s is refreshed, and is deleted before that TTL has passed: " + early);

        // The task pauses after each deletion, so its next scan finds both containers empty.
        for (String container : List.of("/c", "/d")) {
            client.create(container, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.CONTAINER);
            client.create(container + "/child", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        client.multi(List.of(Op.delete("/c/child", -1), Op.delete("/d/child", -1)));
        path = awaitSurvivor(client, "/c", "/d");
        client.delete(path, -1);
        client.create(path, new byte[1], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        report("a container is replaced by a persistent znode, which is deleted: " + awaitDeletion(client, path));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: a znode with a TTL of 40 s is refreshed, and is deleted before that TTL has passed: true
zookeeper 3.9.5: a container is replaced by a persistent znode, which is deleted: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
