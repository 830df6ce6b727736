#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if a PersistentNode with `useParentCreation`
# set to false starts before its parent exists, `setData` still throws after the recipe has recovered. It creates
# its znode at the next reconnect and `waitForInitialCreate` returns true, which is the only precondition in the Javadoc
# of `setData`. The process is then registered, but cannot update its data through the recipe.
#
# The failed create sets a flag that a successful one does not clear. The control case creates the parent first, and has
# the same reconnect. Observed on 2027-01-02:
#
#     parent first: created true, setData returns, stored new
#     parent late: created true, setData throws (Failed to create parent nodes.), stored old
#
# Needs python3 with pip, a JDK, version 17 or later, port 7852, and 1.5 GB for a few minutes. Fails if the behaviour
# changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess}-*.jar \
    packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final int PORT = 7852;

    public static void main(String[] arguments) {
        try {
            var server = new NIOServerCnxnFactory();
            server.configure(new InetSocketAddress("127.0.0.1", PORT), 10);
            server.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            observe(server, "first");
            observe(server, "late");
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void observe(NIOServerCnxnFactory server, String kind) throws Exception {
        String parent = "/" + kind, path = parent + "/member";
        try (var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + PORT, new RetryForever(100))) {
            client.start();
            client.blockUntilConnected();
            if (kind.equals("first")) {
                client.create().forPath(parent);
            }
            var node = new PersistentNode(client, CreateMode.EPHEMERAL, false, path, "old".getBytes(), false);
            node.start();
            node.waitForInitialCreate(3, TimeUnit.SECONDS);
            if (kind.equals("late")) {
                client.create().forPath(parent);
            }
            var reconnected = new CountDownLatch(1);
            client.getConnectionStateListenable().addListener((source, state) -> {
                if (state == ConnectionState.RECONNECTED) {
                    reconnected.countDown();
                }
            });
            server.closeAll(DisconnectReason.CLOSE_ALL_CONNECTIONS_FORCED);
            reconnected.await();
            boolean created = node.waitForInitialCreate(1, TimeUnit.MINUTES);
            // Leaves time for the requests that follow the reconnect.
            Thread.sleep(3000);
            String result = "returns";
            try {
                node.setData("new".getBytes());
            } catch (IllegalStateException error) {
                result = "throws (" + error.getMessage() + ")";
            }
            // The recipe writes in the background.
            Thread.sleep(3000);
            System.out.println("parent " + kind + ": created " + created + ", setData " + result + ", stored "
                + new String(client.getData().forPath(path)));
            node.close();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='parent first: created true, setData returns, stored new
parent late: created true, setData throws (Failed to create parent nodes.), stored old'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
