#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): `inBackground(callback, executor)` ignores
# the executor for transactions, for adding a watch and for reading the configuration. Its Javadoc says that the
# callback uses that executor, as it does for other operations.
#
# These builders store the executor as the callback's context object, and the callback runs on ZooKeeper's event thread.
# It therefore runs concurrently with state that the application confines to its executor, and delays the client's
# watchers. The control cases are setData and the overload that also takes a context. Observed on 2026-12-29:
#
#     curator 5.9.0: setData: the callback runs on the executor, and its context is null
#     curator 5.9.0: transaction with a context: the callback runs on the executor, and its context is null
#     curator 5.9.0: transaction: the callback runs on the event thread, and its context is the executor
#     curator 5.9.0: watchers().add(): the callback runs on the event thread, and its context is the executor
#     curator 5.9.0: getConfig: the callback runs on the event thread, and its context is the executor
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
import java.net.InetSocketAddress;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.BackgroundCallback;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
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

    static final Executor EXECUTOR = Executors.newSingleThreadExecutor(task -> new Thread(task, "executor"));

    interface Operation {
        void start(BackgroundCallback callback) throws Exception;
    }

    static void observe(String name, Operation operation) throws Exception {
        CompletableFuture<String> seen = new CompletableFuture<>();
        operation.start((client, event) -> {
            String thread = Thread.currentThread().getName().replaceAll(".*-EventThread", "event thread");
            seen.complete(thread + ", and its context is " + (event.getContext() == EXECUTOR ? "the executor" : event.getContext()));
        });
        report(name + ": the callback runs on the " + seen.get());
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        String path = client.create().forPath("/record");
        Watcher watcher = event -> {};
        var update = client.transactionOp().setData().forPath(path);
        observe("setData", callback -> client.setData().inBackground(callback, EXECUTOR).forPath(path));
        observe("transaction with a context", callback -> client.transaction().inBackground(callback, null, EXECUTOR).forOperations(update));
        observe("transaction", callback -> client.transaction().inBackground(callback, EXECUTOR).forOperations(update));
        observe("watchers().add()", callback -> client.watchers().add().inBackground(callback, EXECUTOR).usingWatcher(watcher).forPath(path));
        observe("getConfig", callback -> client.getConfig().inBackground(callback, EXECUTOR).forEnsemble());
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: setData: the callback runs on the executor, and its context is null
curator 5.9.0: transaction with a context: the callback runs on the executor, and its context is null
curator 5.9.0: transaction: the callback runs on the event thread, and its context is the executor
curator 5.9.0: watchers().add(): the callback runs on the event thread, and its context is the executor
curator 5.9.0: getConfig: the callback runs on the event thread, and its context is the executor'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
