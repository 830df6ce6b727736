#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): a service instance that was changed with a second `registerService`
# goes back to its first registration after a reconnect, even if the session survives. Clients are then sent to the old
# port. Curator's guide to service discovery lists updating an instance as a purpose of `registerService`.
#
# The second call writes the new instance to ZooKeeper but keeps the first one in the local table, from which Curator
# registers all instances again after each reconnect. `updateService` changes both, and is the control case. Observed on
# 2026-12-29:
#
#     updateService: port after the update: 8081; after a reconnect: 8081
#     registerService: port after the update: 8081; after a reconnect: 8080
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libguava-java=31.1-1 \
    libcurator-{client,framework,recipes,discovery}-java=5.4.0-3 libjackson2-annotations-java=2.14.0-1 \
    libjackson2-core-java=2.14.1-2~deb12u1 libjackson2-databind-java=2.14.0-1+deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper guava curator-{client,framework,recipes,x-discovery} \
    jackson-{annotations,core,databind})
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.*;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn;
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

    static void disconnect(CuratorFramework client) throws Exception {
        CountDownLatch reconnected = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state == ConnectionState.RECONNECTED) {
                reconnected.countDown();
            }
        });
        // Despite its name, closeSession closes only the connection.
        long session = client.getZookeeperClient().getZooKeeper().getSessionId();
        port.closeSession(session, ServerCnxn.DisconnectReason.CONNECTION_CLOSE_FORCED);
        reconnected.await();
        if (session != client.getZookeeperClient().getZooKeeper().getSessionId()) {
            throw new IllegalStateException("the session should survive");
        }
    }

    static ServiceInstance<Void> instance(String id, int number) throws Exception {
        return ServiceInstance.<Void>builder().name("web").id(id).address("127.0.0.1").port(number).build();
    }

    static void run() throws Exception {
        for (String method : List.of("updateService", "registerService")) {
            CuratorFramework client = connect();
            var discovery = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/services").build();
            discovery.start();
            discovery.registerService(instance(method, 8080));
            if (method.equals("updateService")) {
                discovery.updateService(instance(method, 8081));
            } else {
                discovery.registerService(instance(method, 8081));
            }
            int updated = discovery.queryForInstance("web", method).getPort();
            String path = "/services/web/" + method;
            long created = client.checkExists().forPath(path).getCzxid();
            disconnect(client);
            // Curator deletes the znode and creates it again.
            var stat = client.checkExists().forPath(path);
            while (stat == null || stat.getCzxid() == created) {
                Thread.sleep(100);
                stat = client.checkExists().forPath(path);
            }
            System.out.println(method + ": port after the update: " + updated + "; after a reconnect: "
                + discovery.queryForInstance("web", method).getPort());
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='updateService: port after the update: 8081; after a reconnect: 8081
registerService: port after the update: 8081; after a reconnect: 8080'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
