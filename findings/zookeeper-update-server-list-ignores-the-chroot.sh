#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): the Java client's `updateServerList` silently ignores the chroot of its connection
# string. The method's Javadoc says that the suffix roots the client at that path, as it does in the constructor. An
# application that passes a changed connection string keeps writing to the old subtree. Observed on 2026-12-29:
#
#     children of /blue: [updated]
#     children of /green: [constructed]
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 20);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            run();
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run() throws Exception {
        String address = "localhost:" + port.getLocalPort();
        ZooKeeper admin = new ZooKeeper(address, 60000, event -> {});
        for (String root : List.of("/blue", "/green")) {
            admin.create(root, null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        ZooKeeper constructed = new ZooKeeper(address + "/green", 60000, event -> {});
        constructed.create("/constructed", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        ZooKeeper updated = new ZooKeeper(address + "/blue", 60000, event -> {});
        updated.exists("/", false);
        updated.updateServerList(address + "/green");
        updated.create("/updated", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        for (String root : List.of("/blue", "/green")) {
            System.out.println("children of " + root + ": " + admin.getChildren(root, false));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='children of /blue: [updated]
children of /green: [constructed]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
