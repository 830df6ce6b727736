#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): an exception from `takeLeadership` is reported nowhere. With
# `autoRequeue`, a leader whose work always fails is elected again and again, and nothing shows why. Curator's page on
# error handling says that exceptions caught in background tasks are logged and passed to the `UnhandledErrorListener`.
#
# `LeaderSelector` catches the exception and only checks whether it is an interrupt. Its log message about a leader's
# exception belongs to a different catch block, the one for releasing the lock. Curator logs at the level TRACE here.
# The control case is an exception from a background callback. Observed on 2026-12-29:
#
#     background callback: in the log: true; passed to the error listener: true
#     takeLeadership, 20 times: in the log: false; passed to the error listener: false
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
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-simple metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper guava curator-{client,framework,recipes})
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            run();
        } catch (Exception error) {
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

    static void report(String label, String message, Set<String> errors) throws Exception {
        Thread.sleep(3000);
        System.out.println(label + ": in the log: " + Files.readString(Path.of("log")).contains(message)
            + "; passed to the error listener: " + errors.contains(message));
    }

    static void run() throws Exception {
        CuratorFramework client = connect();
        Set<String> errors = ConcurrentHashMap.newKeySet();
        client.getUnhandledErrorListenable().addListener((message, error) -> errors.add("" + error.getMessage()));
        client.checkExists().inBackground((source, event) -> {
            throw new IllegalStateException("the callback failed");
        }).forPath("/");
        report("background callback", "the callback failed", errors);

        CountDownLatch terms = new CountDownLatch(20);
        LeaderSelector selector = new LeaderSelector(client, "/election", new LeaderSelectorListenerAdapter() {
            public void takeLeadership(CuratorFramework source) throws InterruptedException {
                if (terms.getCount() == 0) {
                    Thread.sleep(600_000); // Leads until the program exits.
                }
                terms.countDown();
                throw new IllegalStateException("the job failed");
            }
        });
        selector.autoRequeue();
        selector.start();
        terms.await();
        report("takeLeadership, 20 times", "the job failed", errors);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m -Dorg.slf4j.simpleLogger.log.org.apache.curator=trace \
    Finding.java 2>log) || { cat log; exit 1; }
expected='background callback: in the log: true; passed to the error listener: true
takeLeadership, 20 times: in the log: false; passed to the error listener: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
