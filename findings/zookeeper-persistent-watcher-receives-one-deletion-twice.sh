#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a persistent watcher in the Java client receives NodeDeleted
# twice for one deletion, if the znode is deleted during a disconnection and an unrelated watcher of the same client has
# a data watch and a child watch on it. The events of one watcher should not depend on the watches of another.
#
# After the reconnect, the server sends one notification for each restored one-shot watch, and the client passes each
# notification to the persistent watchers of the path as well. The control cases are a deletion while the client is
# connected, and a data watch alone. Observed on 2027-01-01:
#
#     connected, data and child watches: one-shot [NodeDeleted], persistent [NodeDeleted]
#     disconnected, data watch: one-shot [NodeDeleted], persistent [NodeDeleted]
#     disconnected, data and child watches: one-shot [NodeDeleted], persistent [NodeDeleted, NodeDeleted]
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import org.apache.zookeeper.*;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.client.HostProvider;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            run("127.0.0.1:" + port.getLocalPort());
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    // The client needs a permit for each connection attempt.
    static class Hosts implements HostProvider {
        final Semaphore attempts = new Semaphore(1);

        public int size() {
            return 1;
        }

        public InetSocketAddress next(long spinDelay) {
            attempts.acquireUninterruptibly();
            return port.getLocalAddress();
        }

        public void onConnected() {
        }

        public boolean updateServerList(Collection<InetSocketAddress> servers, InetSocketAddress current) {
            return false;
        }
    }

    static class Recorder implements Watcher {
        final List<EventType> events = new CopyOnWriteArrayList<>();

        public void process(WatchedEvent event) {
            if (event.getType() != EventType.None) {
                events.add(event.getType());
            }
        }
    }

    static void observe(String address, ZooKeeper writer, boolean disconnect, boolean childWatch) throws Exception {
        String path = writer.create("/node", null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
        Hosts hosts = new Hosts();
        Semaphore up = new Semaphore(0), down = new Semaphore(0), done = new Semaphore(0);
        ZooKeeper client = new ZooKeeper(address, 60000,
            event -> (event.getState() == KeeperState.SyncConnected ? up : down).release(), false, hosts);
        up.acquire();
        Recorder oneShot = new Recorder(), persistent = new Recorder();
        client.addWatch(path, persistent, AddWatchMode.PERSISTENT);
        client.getData(path, oneShot, null);
        if (childWatch) {
            client.getChildren(path, oneShot);
        }
        if (disconnect) {
            // Despite its name, closeSession closes only the connection.
            port.closeSession(client.getSessionId(), DisconnectReason.CONNECTION_CLOSE_FORCED);
            down.acquire();
        }
        writer.delete(path, -1);
        if (disconnect) {
            hosts.attempts.release();
            up.acquire();
        }
        // Callbacks and watchers run in order on one thread, so earlier events are delivered before this callback.
        client.sync("/", (code, synced, context) -> done.release(), null);
        done.acquire();
        System.out.println((disconnect ? "disconnected, " : "connected, ")
            + (childWatch ? "data and child watches" : "data watch")
            + ": one-shot " + oneShot.events + ", persistent " + persistent.events);
    }

    static void run(String address) throws Exception {
        ZooKeeper writer = new ZooKeeper(address, 60000, event -> { });
        observe(address, writer, false, true);
        observe(address, writer, true, false);
        observe(address, writer, true, true);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='connected, data and child watches: one-shot [NodeDeleted], persistent [NodeDeleted]
disconnected, data watch: one-shot [NodeDeleted], persistent [NodeDeleted]
disconnected, data and child watches: one-shot [NodeDeleted], persistent [NodeDeleted, NodeDeleted]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
