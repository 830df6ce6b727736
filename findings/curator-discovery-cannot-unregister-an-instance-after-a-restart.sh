#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): `unregisterService` returns normally but removes nothing if another
# ServiceDiscovery object registered the instance. An instance of the type PERMANENT, which is meant to outlive its
# process, therefore stays discoverable when the restarted process or an operator's tool unregisters it. The Javadoc
# says that the method removes the instance, and states no such condition.
#
# The method only looks in the object's local table of registrations. `updateService` has the same limit, but throws an
# exception. In the control case, the new object registers the instance again before it unregisters it. Observed on
# 2026-12-29:
#
#     instances after the restart: 1
#     after unregisterService: 1
#     after registerService and unregisterService: 0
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
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.ServiceType;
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

    static ServiceDiscovery<Void> discovery(CuratorFramework client) throws Exception {
        var discovery = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/services").build();
        discovery.start();
        return discovery;
    }

    static void run() throws Exception {
        // The first process ends without closing its ServiceDiscovery, as it would in a crash.
        try (CuratorFramework first = connect()) {
            discovery(first).registerService(ServiceInstance.<Void>builder().name("db").id("db-1")
                .address("127.0.0.1").port(5432).serviceType(ServiceType.PERMANENT).build());
        }
        ServiceDiscovery<Void> second = discovery(connect());
        ServiceInstance<Void> instance = second.queryForInstance("db", "db-1");
        System.out.println("instances after the restart: " + second.queryForInstances("db").size());
        second.unregisterService(instance);
        System.out.println("after unregisterService: " + second.queryForInstances("db").size());
        second.registerService(instance);
        second.unregisterService(instance);
        System.out.println("after registerService and unregisterService: " + second.queryForInstances("db").size());
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='instances after the restart: 1
after unregisterService: 1
after registerService and unregisterService: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
