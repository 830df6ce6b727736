#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): if one lock of an InterProcessMultiLock throws an exception,
# `acquire` still waits for the remaining locks, and holds the earlier ones meanwhile. The call can no longer succeed,
# but it excludes other clients and reports its error only after the wait. The Javadoc says that the acquired locks are
# released if the acquisition fails.
#
# The loop over the locks stops after a timeout, but not after an exception. Here the locks are /a, /b and /c. Locking
# /b fails because that znode is read-only, and another client holds /c. Observed on 2026-12-30:
#
#     curator 5.4.0: while /c is taken: contenders for /c: 2; acquire has ended: false; /a is free: false
#     curator 5.4.0: after /c is released: NoAuthException; /a is free: true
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
    zookeeper-jute zookeeper guava curator-client curator-framework curator-recipes)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMultiLock;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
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
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port.getLocalPort(), new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static void run() throws Exception {
        CuratorFramework client = connect(), other = connect();
        other.create().withACL(ZooDefs.Ids.READ_ACL_UNSAFE).forPath("/b");
        InterProcessMutex first = new InterProcessMutex(other, "/a"), last = new InterProcessMutex(other, "/c");
        last.acquire();
        FutureTask<String> call = new FutureTask<>(() -> {
            try {
                new InterProcessMultiLock(client, List.of("/a", "/b", "/c")).acquire();
                return "acquired";
            } catch (KeeperException error) {
                return error.getClass().getSimpleName();
            }
        });
        new Thread(call).start();
        while (!call.isDone() && last.getParticipantNodes().size() < 2) Thread.sleep(50);
        boolean free = first.acquire(3, TimeUnit.SECONDS);
        System.out.println("curator 5.4.0: while /c is taken: contenders for /c: " + last.getParticipantNodes().size()
            + "; acquire has ended: " + call.isDone() + "; /a is free: " + free);
        last.release();
        System.out.println("curator 5.4.0: after /c is released: " + call.get()
            + "; /a is free: " + first.acquire(30, TimeUnit.SECONDS));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: while /c is taken: contenders for /c: 2; acquire has ended: false; /a is free: false
curator 5.4.0: after /c is released: NoAuthException; /a is free: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
