#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): in the election recipe, `LeaderElectionSupport`, the next candidate fails instead of
# becoming the leader if an unrelated candidate leaves during the failover. Its Javadoc allows a candidate to call
# `stop` at any time, and says that the lowest offer wins. The failed candidate's offer stays in place until the
# application calls `stop`, so `getLeaderHostName` names it as the leader.
#
# The recipe lists the offers and then reads each one, and treats a NoNodeException from any of these reads as fatal. To
# fix the order of events, this script stops the third candidate just after the second one has listed the offers.
# Observed on 2026-12-29:
#
#     the first candidate leaves: the second receives ELECTED_COMPLETE; getLeaderHostName: second
#     the first and third candidates leave: the second receives FAILED; getLeaderHostName: second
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
    zookeeper-jute zookeeper zookeeper-recipes-election)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.recipes.leader.LeaderElectionSupport;
import org.apache.zookeeper.recipes.leader.LeaderElectionSupport.EventType;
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

    static LeaderElectionSupport join(ZooKeeper client, String path, String name) {
        LeaderElectionSupport candidate = new LeaderElectionSupport();
        candidate.setZooKeeper(client);
        candidate.setRootNodeName(path);
        candidate.setHostName(name);
        candidate.start();
        return candidate;
    }

    static void run() throws Exception {
        String address = "127.0.0.1:" + port.getLocalPort();
        AtomicReference<LeaderElectionSupport> stopAfterListing = new AtomicReference<>();
        ZooKeeper others = new ZooKeeper(address, 60000, event -> {});
        ZooKeeper client = new ZooKeeper(address, 60000, event -> {}) {
            public List<String> getChildren(String path, boolean watch) throws KeeperException, InterruptedException {
                List<String> children = super.getChildren(path, watch);
                LeaderElectionSupport leaving = stopAfterListing.getAndSet(null);
                if (leaving != null) {
                    leaving.stop();
                }
                return children;
            }
        };
        for (boolean thirdLeaves : List.of(false, true)) {
            String path = others.create("/" + thirdLeaves, null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            LeaderElectionSupport first = join(others, path, "first");
            LeaderElectionSupport second = join(client, path, "second");
            LeaderElectionSupport third = join(others, path, "third");
            CompletableFuture<EventType> outcome = new CompletableFuture<>();
            second.addListener(event -> {
                if (event == EventType.ELECTED_COMPLETE || event == EventType.FAILED) {
                    outcome.complete(event);
                }
            });
            stopAfterListing.set(thirdLeaves ? third : null);
            first.stop();
            System.out.println((thirdLeaves ? "the first and third candidates leave" : "the first candidate leaves")
                + ": the second receives " + outcome.get() + "; getLeaderHostName: " + first.getLeaderHostName());
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='the first candidate leaves: the second receives ELECTED_COMPLETE; getLeaderHostName: second
the first and third candidates leave: the second receives FAILED; getLeaderHostName: second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
