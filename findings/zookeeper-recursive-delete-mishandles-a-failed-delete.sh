#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): the Javadoc of `ZKUtil.deleteRecursive` says that the operation aborts at an error
# and leaves that error to the application. The synchronous form without a batch size instead returns normally, here
# with nothing deleted. The asynchronous form goes on deleting after the error. It calls its callback once for each
# znode, so a caller that waits for one result sees OK although the subtree still exists. In version 3.9.5, the
# synchronous form throws the error, and the asynchronous form is unchanged.
#
# The error arises because another client creates a znode in the subtree after the method has listed it. A subclass of
# the client makes that happen at a fixed point: just after the last listing. Observed on 2026-12-29:
#
#     /sync: results [OK]; children left [a, b, c, d]
#     /async: results [OK, NOTEMPTY, OK, OK, NOTEMPTY]; children left [c]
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
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZKUtil;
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

    static void create(ZooKeeper client, String path) throws KeeperException, InterruptedException {
        client.create(path, null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
    }

    static void run() throws Exception {
        String address = "127.0.0.1:" + port.getLocalPort();
        ZooKeeper other = new ZooKeeper(address, 60000, event -> {});
        ZooKeeper client = new ZooKeeper(address, 60000, event -> {}) {
            @Override
            public List<String> getChildren(String path, boolean watch) throws KeeperException, InterruptedException {
                List<String> children = new ArrayList<>(super.getChildren(path, watch));
                children.sort(null);
                if (path.endsWith("/d")) {
                    Finding.create(other, path.replace("/d", "/c/new"));
                }
                return children;
            }
        };
        for (String root : List.of("/sync", "/async")) {
            for (String child : List.of("", "/a", "/b", "/c", "/d")) {
                create(other, root + child);
            }
            List<KeeperException.Code> results = new CopyOnWriteArrayList<>();
            if (root.equals("/sync")) {
                try {
                    ZKUtil.deleteRecursive(client, root);
                    results.add(KeeperException.Code.OK);
                } catch (KeeperException error) {
                    results.add(error.code());
                }
            } else {
                ZKUtil.deleteRecursive(client, root, (code, path, context) -> {
                    results.add(KeeperException.Code.get(code));
                }, null);
                // Callbacks run in the order of their requests.
                CountDownLatch done = new CountDownLatch(1);
                client.sync("/", (code, path, context) -> done.countDown(), null);
                done.await();
            }
            System.out.println(root + ": results " + results + "; children left " + client.getChildren(root, false));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='/sync: results [OK]; children left [a, b, c, d]
/async: results [OK, NOTEMPTY, OK, OK, NOTEMPTY]; children left [c]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
