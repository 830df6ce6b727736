#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): when a service instance updates its payload, for example to publish
# its load, a ServiceProvider treats it as a different instance. StickyStrategy selects again, although its Javadoc says
# that it keeps an instance while that instance is listed. An instance that `noteError` has marked as down is offered
# again at once, although the DownInstancePolicy here has a timeout of one hour.
#
# Both compare all fields of an instance instead of its id. In the control case, the update has the same payload as
# before. Observed on 2026-12-29:
#
#     same payload: sticky client moved: false; usable instances went from 1 to 1
#     new payload: sticky client moved: true; usable instances went from 1 to 2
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
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.DownInstancePolicy;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.ServiceProvider;
import org.apache.curator.x.discovery.strategies.RoundRobinStrategy;
import org.apache.curator.x.discovery.strategies.StickyStrategy;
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

    static ServiceInstance<String> instance(String name, String id, String payload) throws Exception {
        return ServiceInstance.<String>builder().name(name).id(id).address("127.0.0.1").port(8080)
            .registrationTimeUTC(1).payload(payload).build();
    }

    static void observe(String name, String payload) throws Exception {
        var discovery = ServiceDiscoveryBuilder.builder(String.class).client(connect()).basePath("/services").build();
        discovery.start();
        discovery.registerService(instance(name, "a", "load 1"));
        discovery.registerService(instance(name, "b", "load 1"));
        var sticky = discovery.serviceProviderBuilder().serviceName(name)
            .providerStrategy(new StickyStrategy<>(new RoundRobinStrategy<>())).build();
        var cautious = discovery.serviceProviderBuilder().serviceName(name)
            .downInstancePolicy(new DownInstancePolicy(1, TimeUnit.HOURS, 1)).build();
        sticky.start();
        cautious.start();
        ServiceInstance<String> selected = sticky.getInstance();
        cautious.noteError(selected);
        int before = cautious.getAllInstances().size();
        discovery.updateService(instance(name, selected.getId(), payload));
        // Updates arrive in order, so a provider that has this second update also has the first.
        discovery.updateService(instance(name, selected.getId().equals("a") ? "b" : "a", "marker"));
        for (ServiceProvider<String> provider : List.of(sticky, cautious)) {
            while (provider.getAllInstances().stream().noneMatch(each -> each.getPayload().equals("marker"))) {
                Thread.sleep(100);
            }
        }
        System.out.println(name + " payload: sticky client moved: "
            + !sticky.getInstance().getId().equals(selected.getId())
            + "; usable instances went from " + before + " to " + cautious.getAllInstances().size());
    }

    static void run() throws Exception {
        observe("same", "load 1");
        observe("new", "load 2");
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='same payload: sticky client moved: false; usable instances went from 1 to 1
new payload: sticky client moved: true; usable instances went from 1 to 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
