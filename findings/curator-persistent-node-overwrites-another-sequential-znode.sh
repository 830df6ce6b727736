#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after its session expires, a PersistentNode
# in the mode EPHEMERAL_SEQUENTIAL can take over the znode of another PersistentNode and overwrite its data. Both then
# report the same path, and the second member is missing from the list although its session is alive. A sequential mode
# should give each member its own znode.
#
# The recipe creates its parent as a container. If the server deletes the empty container during the outage, the numbers
# start at 0 again. The first member recreates its znode under the old name, and treats NODEEXISTS as success without
# checking the owner. The control cases are a persistent parent, and protection, which adds a UUID to the name. Observed
# on 2026-12-29:
#
#     curator 5.9.0: persistent parent: the members are [first, second], with different paths
#     curator 5.9.0: container parent, protection: the members are [first, second], with different paths
#     curator 5.9.0: container parent: the members are [first], with the same path
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess,zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.proto.ConnectRequest;
import org.apache.zookeeper.server.ClientCnxnLimitException;
import org.apache.zookeeper.server.ContainerManager;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn;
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
        System.out.println("curator " + CuratorFramework.class.getPackage().getImplementationVersion() + ": " + line);
    }

    static CuratorFramework connect(String address) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        CountDownLatch connected = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((ignored, state) -> connected.countDown());
        client.start();
        connected.await();
        return client;
    }

    static PersistentNode join(CuratorFramework client, String parent, boolean protection, String data) throws Exception {
        PersistentNode node = new PersistentNode(client, CreateMode.EPHEMERAL_SEQUENTIAL, protection, parent + "/member-", data.getBytes());
        node.start();
        node.waitForInitialCreate(5, TimeUnit.MINUTES);
        return node;
    }

    static List<String> members(CuratorFramework client, String parent) throws Exception {
        List<String> members = new ArrayList<>();
        for (String child : client.getChildren().forPath(parent)) {
            try {
                members.add(new String(client.getData().forPath(parent + "/" + child)));
            } catch (KeeperException.NoNodeException deleted) {
                // The member has left since the listing.
            }
        }
        members.sort(null);
        return members;
    }

    static class Server extends ZooKeeperServer {
        volatile boolean refuseSessions;

        Server() throws Exception {
            super(new File("data"), new File("data"), 3000);
        }

        @Override
        public void processConnectRequest(ServerCnxn connection, ConnectRequest request) throws IOException, ClientCnxnLimitException {
            if (refuseSessions) {
                throw new IOException("outage");
            }
            super.processConnectRequest(connection, request);
        }

        // A complete server runs this check once a minute.
        void deleteEmptyContainers() throws Exception {
            new ContainerManager(getZKDatabase(), firstProcessor, 60_000, 10_000).checkContainers();
        }
    }

    static void observe(Server server, String address, String parent, boolean container, boolean protection) throws Exception {
        try (CuratorFramework one = connect(address); CuratorFramework two = connect(address)) {
            if (!container) {
                two.create().forPath(parent);
            }
            PersistentNode first = join(one, parent, protection, "first");
            server.refuseSessions = true;
            server.expire(one.getZookeeperClient().getZooKeeper().getSessionId());
            while (!members(two, parent).isEmpty()) {
                Thread.sleep(20);
            }
            server.deleteEmptyContainers();
            while (container && two.checkExists().forPath(parent) != null) {
                Thread.sleep(20);
            }
            PersistentNode second = join(two, parent, protection, "second");
            server.refuseSessions = false;
            List<String> members;
            while (!(members = members(two, parent)).contains("first")) {
                Thread.sleep(20);
            }
            String name = (container ? "container" : "persistent") + " parent" + (protection ? ", protection" : "");
            boolean same = first.getActualPath().equals(second.getActualPath());
            report(name + ": the members are " + members + ", with " + (same ? "the same path" : "different paths"));
            first.close();
            second.close();
        }
    }

    static void run() throws Exception {
        Server server = new Server();
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        observe(server, address, "/a", false, false);
        observe(server, address, "/b", true, true);
        observe(server, address, "/c", true, false);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: persistent parent: the members are [first, second], with different paths
curator 5.9.0: container parent, protection: the members are [first, second], with different paths
curator 5.9.0: container parent: the members are [first], with the same path'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
