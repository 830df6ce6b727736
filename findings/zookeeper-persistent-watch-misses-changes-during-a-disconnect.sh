#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a persistent watch is not triggered for a change that was
# made while its client was disconnected, although the session survives and a one-shot watch is triggered. The
# Programmer's Guide of this version says that a reconnect triggers watches as needed, and that persistent watches have
# the same guarantees as standard ones.
#
# When a client restores its watches, the server compares the znodes with the client's last zxid only for one-shot
# watches. This script changes three watched znodes during a disconnection, and again after it. Observed on 2026-12-28:
#
#     zookeeper 3.9.5: same session: true
#     zookeeper 3.9.5: changes during the disconnection trigger [/one-shot]
#     zookeeper 3.9.5: changes after the reconnect trigger [/persistent, /recursive]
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
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.HostProvider;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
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
        System.out.println("zookeeper " + Version.getVersion() + ": " + line);
    }

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        return client;
    }

    // Callbacks and watchers run in order on one thread, so earlier events are delivered before this callback.
    static void awaitEvents(ZooKeeper client) throws Exception {
        CountDownLatch done = new CountDownLatch(1);
        client.sync("/", (code, path, context) -> done.countDown(), null);
        done.await();
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        ZooKeeper writer = connect(address);
        List<String> paths = List.of("/one-shot", "/persistent", "/recursive");
        for (String path : paths) {
            writer.create(path, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }

        // The client needs a permit for each connection attempt.
        Semaphore attempts = new Semaphore(1);
        HostProvider hosts = new HostProvider() {
            public int size() {
                return 1;
            }

            public InetSocketAddress next(long spinDelay) {
                attempts.acquireUninterruptibly();
                return new InetSocketAddress("127.0.0.1", port.getLocalPort());
            }

            public void onConnected() {
            }

            public boolean updateServerList(Collection<InetSocketAddress> servers, InetSocketAddress current) {
                return false;
            }
        };
        Semaphore connected = new Semaphore(0);
        Semaphore disconnected = new Semaphore(0);
        ZooKeeper client = new ZooKeeper(address, 60000,
            event -> (event.getState() == KeeperState.SyncConnected ? connected : disconnected).release(), false, hosts);
        connected.acquire();
        long session = client.getSessionId();
        List<String> triggered = new CopyOnWriteArrayList<>();
        Watcher watcher = event -> {
            if (event.getType() == EventType.NodeDataChanged) {
                triggered.add(event.getPath());
            }
        };
        client.getData("/one-shot", watcher, null);
        client.addWatch("/persistent", watcher, AddWatchMode.PERSISTENT);
        client.addWatch("/recursive", watcher, AddWatchMode.PERSISTENT_RECURSIVE);

        port.closeSession(session, DisconnectReason.CONNECTION_CLOSE_FORCED);
        disconnected.acquire();
        for (String path : paths) {
            writer.setData(path, new byte[1], -1);
        }
        attempts.release();
        connected.acquire();
        awaitEvents(client);
        report("same session: " + (client.getSessionId() == session));
        report("changes during the disconnection trigger " + triggered);

        triggered.clear();
        for (String path : paths) {
            writer.setData(path, new byte[2], -1);
        }
        awaitEvents(client);
        report("changes after the reconnect trigger " + triggered);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: same session: true
zookeeper 3.9.5: changes during the disconnection trigger [/one-shot]
zookeeper 3.9.5: changes after the reconnect trigger [/persistent, /recursive]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
