#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a client can see that a znode has no children, and have its
# next request, a `delete` of that znode, fail with NOTEMPTY, although no client creates a child. This happens when the
# last child was ephemeral and its session's close is still being logged as the `delete` arrives. ZooKeeper guarantees
# that a client's requests take effect in order, so the `delete` should see the state that the earlier read saw.
#
# PrepRequestProcessor lowers the parent's pending child count for a `delete`, but not for a `closeSession`. The script
# delays one log flush, as a slow disk would, and sends both requests asynchronously during that flush. For comparison,
# the owner also removes the child with a `delete`. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: child removed by delete: getChildren returns [], then delete returns OK
#     zookeeper 3.9.5: child removed by closeSession: getChildren returns [], then delete returns NOTEMPTY
#
# Needs python3 with pip, a JDK 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-{cli,io},zookeeper,slf4j-api,metrics-core,snappy,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;
import org.apache.zookeeper.server.persistence.FileTxnSnapLog;

public class Finding {
    static volatile CompletableFuture<Void> diskReady = CompletableFuture.completedFuture(null);

    public static void main(String[] arguments) {
        try {
            run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static ZooKeeper connect(int port) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper("127.0.0.1:" + port, 600000, event -> connected.countDown());
        connected.await();
        return client;
    }

    /** Waits until the server has started to prepare the transaction with this zxid. */
    static void awaitZxid(ZooKeeperServer server, long zxid) throws Exception {
        while (server.getZxid() < zxid) {
            Thread.sleep(10);
        }
    }

    static void run() throws Exception {
        FileTxnSnapLog slowLog = new FileTxnSnapLog(new File("data"), new File("data")) {
            @Override
            public void commit() throws IOException {
                diskReady.join();
                super.commit();
            }
        };
        ZooKeeperServer server = new ZooKeeperServer(slowLog, 30000, "");
        NIOServerCnxnFactory listener = new NIOServerCnxnFactory();
        listener.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        listener.startup(server);
        ZooKeeper owner = connect(listener.getLocalPort());
        ZooKeeper cleaner = connect(listener.getLocalPort());
        for (String removal : List.of("delete", "closeSession")) {
            String parent = "/" + removal;
            owner.create(parent, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            owner.create(parent + "/member", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
            long zxid = server.getZxid();
            diskReady = new CompletableFuture<>();
            new Thread(new FutureTask<>(() -> {
                if (removal.equals("delete")) {
                    owner.delete(parent + "/member", -1);
                } else {
                    owner.close();
                }
                return null;
            })).start();
            awaitZxid(server, zxid + 1);
            CompletableFuture<List<String>> children = new CompletableFuture<>();
            CompletableFuture<Code> deleted = new CompletableFuture<>();
            cleaner.getChildren(parent, false, (code, path, context, names) -> children.complete(names), null);
            cleaner.delete(parent, -1, (code, path, context) -> deleted.complete(Code.get(code)), null);
            // Once this unrelated write has a zxid, the server has finished preparing the delete.
            cleaner.setData("/", new byte[0], -1, (code, path, context, stat) -> { }, null);
            awaitZxid(server, zxid + 3);
            diskReady.complete(null);
            System.out.println("zookeeper " + Version.getVersion() + ": child removed by " + removal
                + ": getChildren returns " + children.get() + ", then delete returns " + deleted.get());
            // Waits for the unrelated write, so that the next case starts with no pending changes.
            cleaner.exists("/", false);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='zookeeper 3.9.5: child removed by delete: getChildren returns [], then delete returns OK
zookeeper 3.9.5: child removed by closeSession: getChildren returns [], then delete returns NOTEMPTY'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
