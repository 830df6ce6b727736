#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): the znode of a PersistentTtlNode does not expire if the recipe is closed
# within the first half of its TTL. Curator documents that the znode is deleted by its TTL after close.
#
# The znode is a container, and only its child has a TTL. The recipe first creates that child after half of the TTL, and
# ZooKeeper keeps a container that has never had a child, unless znode.container.maxNeverUsedIntervalMs is set. This script
# closes one recipe at once and another after its child appears. Both have a TTL of 8 seconds. It ends their session, waits
# until the second znode has expired, and then waits for one more TTL. Observed on 2026-12-28:
#
#     curator 5.4.0: /closed-early still exists
#     curator 5.4.0: /closed-late has expired
#
# In the source of Curator 5.9.0, the znode itself has the TTL. This script does not run that version.
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper \
    guava curator-client curator-framework curator-recipes)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentTtlNode;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.ZooKeeperServerMain;

public class Finding {
    static CuratorFramework connect(int port) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    public static void main(String[] arguments) {
        try {
            run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run() throws Exception {
        System.setProperty("zookeeper.extendedTypesEnabled", "true");
        System.setProperty("zookeeper.admin.enableServer", "false");
        System.setProperty("znode.container.checkIntervalMs", "200");
        int port, ttlMs = 8000;
        try (ServerSocket probe = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            port = probe.getLocalPort();
        }
        Files.writeString(Path.of("zoo.cfg"), "dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=" + port);
        new Thread(() -> ZooKeeperServerMain.main(new String[] {"zoo.cfg"})).start();
        List<String> paths = List.of("/closed-early", "/closed-late");
        try (CuratorFramework owner = connect(port)) {
            for (String path : paths) {
                try (var node = new PersistentTtlNode(owner, path, ttlMs, new byte[0])) {
                    node.start();
                    if (!node.waitForInitialCreate(60, TimeUnit.SECONDS)) {
                        throw new IllegalStateException(path + " was not created");
                    }
                    while (path.equals("/closed-late") && owner.getChildren().forPath(path).isEmpty()) {
                        Thread.sleep(50);
                    }
                }
            }
        }
        CuratorFramework observer = connect(port);
        while (observer.checkExists().forPath("/closed-late") != null) {
            Thread.sleep(50);
        }
        Thread.sleep(ttlMs);
        for (String path : paths) {
            System.out.println("curator 5.4.0: " + path + (observer.checkExists().forPath(path) == null ? " has expired" : " still exists"));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: /closed-early still exists
curator 5.4.0: /closed-late has expired'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
