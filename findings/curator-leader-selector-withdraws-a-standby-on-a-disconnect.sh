#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): `LeaderSelector.interruptLeadership` removes a standby from the
# election, although its Javadoc limits it to an instance that has leadership. The recommended
# `LeaderSelectorListenerAdapter` triggers the same method on every disconnect. Without `autoRequeue`, a standby
# therefore leaves the election after a short disconnect that its session survives.
#
# The method cancels the selector's task without checking for leadership. The interrupted task deletes its lock znode
# and ends without an error. Observed on 2026-12-29:
#
#     control: participants: [leader, standby]; after the leader closes: [standby]
#     interruptLeadership: participants: [leader]; after the leader closes: []
#     disconnect: participants: [leader]; after the leader closes: []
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
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.leader.Participant;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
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

    static List<String> participants(LeaderSelector selector) throws Exception {
        return selector.getParticipants().stream().map(Participant::getId).toList();
    }

    static LeaderSelector join(CuratorFramework client, String path, String id) throws Exception {
        LeaderSelector selector = new LeaderSelector(client, path, new LeaderSelectorListenerAdapter() {
            public void takeLeadership(CuratorFramework source) throws InterruptedException {
                Thread.sleep(600_000); // Leads until close interrupts the thread.
            }
        });
        selector.setId(id);
        selector.start();
        while (!participants(selector).contains(id)) {
            Thread.sleep(100);
        }
        return selector;
    }

    static void run() throws Exception {
        CuratorFramework first = connect(), second = connect();
        for (String action : List.of("control", "interruptLeadership", "disconnect")) {
            String path = first.create().forPath("/" + action);
            LeaderSelector leader = join(first, path, "leader");
            LeaderSelector standby = join(second, path, "standby");
            Thread.sleep(2000);
            switch (action) {
                case "interruptLeadership" -> standby.interruptLeadership();
                case "disconnect" -> disconnect(second);
            }
            Thread.sleep(5000);
            List<String> before = participants(standby);
            leader.close();
            while (participants(standby).contains("leader")) {
                Thread.sleep(100);
            }
            System.out.println(action + ": participants: " + before + "; after the leader closes: "
                + participants(standby));
            standby.close();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='control: participants: [leader, standby]; after the leader closes: [standby]
interruptLeadership: participants: [leader]; after the leader closes: []
disconnect: participants: [leader]; after the leader closes: []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
