#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): after `makeRevocable`, an InterProcessReadWriteLock creates its lock
# znodes without the data that was passed to its constructor. The Javadoc says that this data is stored in the lock
# znodes, and `makeRevocable` mentions no effect on it. A client that reads the data to identify the holder, for example
# to decide whose lock to revoke, finds it empty. Observed on 2026-12-29:
#
#     revocable: false; data of the lock znode: [worker-7]
#     revocable: true; data of the lock znode: []
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libguava-java=31.1-1 \
    libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper guava curator-{client,framework,recipes})
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.retry.RetryForever;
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

    static CuratorFramework connect() throws Exception {
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static void run() throws Exception {
        CuratorFramework client = connect();
        for (boolean revocable : List.of(false, true)) {
            var lock = new InterProcessReadWriteLock(client, "/lock", "worker-7".getBytes()).writeLock();
            if (revocable) {
                lock.makeRevocable(mutex -> {});
            }
            lock.acquire();
            byte[] data = client.getData().forPath(lock.getParticipantNodes().iterator().next());
            System.out.println("revocable: " + revocable + "; data of the lock znode: [" + new String(data) + "]");
            lock.release();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='revocable: false; data of the lock znode: [worker-7]
revocable: true; data of the lock znode: []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
