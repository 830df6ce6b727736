#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): when a subtree is over its hard byte quota, a setData that makes a znode smaller fails
# with QUOTAEXCEEDED, although a setData of the same size succeeds. A write that reduces usage should not be refused for
# using too much. The shell's setquota accepts a limit below the current usage, and only prints a warning.
#
# The server checks every write that changes the size, in either direction, and refuses it unless the total ends up within
# the limit. If no single znode covers the excess, clients cannot shrink any of them, and have to delete znodes. This script
# creates three znodes of 100 bytes, runs `setquota -B 150` on their parent, and writes to one of them. Observed on 2026-12-28:
#
#     zookeeper 3.8.0: setData from 100 to 100 bytes: OK
#     zookeeper 3.8.0: setData from 100 to 50 bytes: QUOTAEXCEEDED
#     zookeeper 3.8.0: setData from 100 to 0 bytes: QUOTAEXCEEDED
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libcommons-cli-java=1.5.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper commons-cli)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.ZooKeeperMain;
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

    static void run() throws Exception {
        System.setProperty("zookeeper.enforceQuota", "true");
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort(), 60000, event -> connected.countDown());
        connected.await();
        client.create("/app", new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        for (String path : List.of("/app/a", "/app/b", "/app/c")) {
            client.create(path, new byte[100], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        new ZooKeeperMain(client).executeLine("setquota -B 150 /app");
        for (int size : List.of(100, 50, 0)) {
            int before = client.exists("/app/a", false).getDataLength();
            KeeperException.Code result = KeeperException.Code.OK;
            try {
                client.setData("/app/a", new byte[size], -1);
            } catch (KeeperException error) {
                result = error.code();
            }
            System.out.println("zookeeper 3.8.0: setData from " + before + " to " + size + " bytes: " + result);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.8.0: setData from 100 to 100 bytes: OK
zookeeper 3.8.0: setData from 100 to 50 bytes: QUOTAEXCEEDED
zookeeper 3.8.0: setData from 100 to 0 bytes: QUOTAEXCEEDED'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
