#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): after a hard quota has refused one `registerService`, the next
# session expiry can remove other services of the same ServiceDiscovery from the registry, although they have no quota.
# Curator normally registers them again in the new session. The client is connected, and Curator only logs the error.
#
# The refused instance stays in the local table although the call threw an exception. After a reconnect, Curator
# registers the table's entries in hash order and stops at the first error. Here the instances a, b, d and e of `web`
# are registered, and the instance c of `batch` is refused. The control case calls `unregisterService` for the refused
# instance. Observed on 2027-01-02:
#
#     cleanup: batch gets QUOTAEXCEEDED, web has [a, b, d, e]
#     cleanup: in the next session, web has [a, b, d, e]
#     no-cleanup: batch gets QUOTAEXCEEDED, web has [a, b, d, e]
#     no-cleanup: in the next session, web has [a, b]
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcommons-cli-java=1.5.0-1 \
    libcurator-{client,framework,recipes,discovery}-java=5.4.0-3 libjackson2-annotations-java=2.14.0-1 \
    libjackson2-core-java=2.14.1-2~deb12u1 libjackson2-databind-java=2.14.0-1+deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-{cli,io} \
    zookeeper-jute zookeeper guava curator-{client,framework,recipes,x-discovery} \
    jackson-{annotations,core,databind})
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.*;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.StatsTrack;
import org.apache.zookeeper.cli.SetQuotaCommand;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    public static void main(String[] arguments) {
        try {
            System.setProperty("zookeeper.enforceQuota", "true");
            var port = new NIOServerCnxnFactory();
            port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            var server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
            port.startup(server);
            observe(server, "cleanup");
            observe(server, "no-cleanup");
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static ServiceInstance<Void> instance(String name, String id) throws Exception {
        return ServiceInstance.<Void>builder().name(name).id(id).address("127.0.0.1").port(8080).build();
    }

    static void observe(ZooKeeperServer server, String kind) throws Exception {
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + server.getClientPort(), new RetryForever(100));
        client.start();
        String base = "/" + kind;
        client.create().creatingParentsIfNeeded().forPath(base + "/batch/existing");
        var session = client.getZookeeperClient().getZooKeeper();
        var quota = new StatsTrack();
        quota.setCountHardLimit(2);
        SetQuotaCommand.createQuota(session, base + "/batch", quota);
        var discovery = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath(base).build();
        discovery.start();
        for (String id : List.of("a", "b", "d", "e")) {
            discovery.registerService(instance("web", id));
        }
        try {
            discovery.registerService(instance("batch", "c"));
        } catch (KeeperException error) {
            System.out.println(kind + ": batch gets " + error.code() + ", web has "
                + new TreeSet<>(client.getChildren().forPath(base + "/web")));
            if (kind.equals("cleanup")) {
                discovery.unregisterService(instance("batch", "c"));
            }
        }
        CountDownLatch reconnected = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state == ConnectionState.RECONNECTED) {
                reconnected.countDown();
            }
        });
        server.expire(session.getSessionId());
        reconnected.await();
        // Leaves time for the recipe's own listener, and for any retries.
        Thread.sleep(10000);
        System.out.println(kind + ": in the next session, web has "
            + new TreeSet<>(client.getChildren().forPath(base + "/web")));
        client.close();
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='cleanup: batch gets QUOTAEXCEEDED, web has [a, b, d, e]
cleanup: in the next session, web has [a, b, d, e]
no-cleanup: batch gets QUOTAEXCEEDED, web has [a, b, d, e]
no-cleanup: in the next session, web has [a, b]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
