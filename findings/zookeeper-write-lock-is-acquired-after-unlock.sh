#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): a waiter that gives up on the lock recipe's WriteLock takes the lock anyway once the
# holder releases it. The Javadoc of `unlock` says that it also withdraws a request that has not been granted yet.
#
# `unlock` deletes the waiter's znode but leaves the watch on its predecessor, and that watch calls `lock` again. The
# application then owns a lock that it believes it has given up. In the control case, the waiter also calls `close`.
# Observed on 2026-12-29:
#
#     zookeeper 3.8.0: after unlock and close: 1 contender; after the holder leaves: 0, and the waiter is the owner: false
#     zookeeper 3.8.0: after unlock: 1 contender; after the holder leaves: 1, and the waiter is the owner: true
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper \
    zookeeper-recipes-lock)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.recipes.lock.WriteLock;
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

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        return client;
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        ZooKeeper first = connect(address);
        ZooKeeper second = connect(address);
        for (boolean close : List.of(true, false)) {
            String path = "/lock-" + close;
            WriteLock holder = new WriteLock(first, path, null);
            WriteLock waiter = new WriteLock(second, path, null);
            if (!holder.lock() || waiter.lock()) {
                throw new IllegalStateException("the first contender should own the lock");
            }
            waiter.unlock();
            if (close) {
                waiter.close();
            }
            int before = first.getChildren(path, false).size();
            holder.unlock();
            // Watchers and callbacks run in order on one thread, so this callback runs after the waiter's watcher.
            CountDownLatch delivered = new CountDownLatch(1);
            second.sync(path, (code, synced, context) -> delivered.countDown(), null);
            delivered.await();
            report("after unlock" + (close ? " and close: " : ": ") + before + " contender; after the holder leaves: "
                + first.getChildren(path, false).size() + ", and the waiter is the owner: " + waiter.isOwner());
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.8.0: after unlock and close: 1 contender; after the holder leaves: 0, and the waiter is the owner: false
zookeeper 3.8.0: after unlock: 1 contender; after the holder leaves: 1, and the waiter is the owner: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
