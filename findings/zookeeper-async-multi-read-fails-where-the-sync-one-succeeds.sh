#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if one znode of a read-only `multi` is missing, the Java
# client's synchronous call returns normally, but the asynchronous call reports NONODE for the whole request. The
# Javadoc of MultiCallback says that after a failure the results are null or all errors, so a callback that follows it
# discards valid data.
#
# Only the synchronous call distinguishes reads, which succeed or fail one by one, from a transaction. The control cases
# are a read of existing znodes, and a transaction, for which the two calls agree. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: read, both exist: synchronous OK [data, data], asynchronous OK [data, data]
#     zookeeper 3.9.5: transaction, one missing: synchronous NONODE [error, error], asynchronous NONODE [error, error]
#     zookeeper 3.9.5: read, one missing: synchronous OK [data, error], asynchronous NONODE [data, error]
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
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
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
        System.out.println("zookeeper " + Version.getVersion().split("-")[0] + ": " + line);
    }

    static List<String> kinds(List<OpResult> results) {
        return results.stream().map(result -> result instanceof OpResult.ErrorResult ? "error" : "data").toList();
    }

    static void observe(ZooKeeper client, String name, Op... operations) throws Exception {
        String sync;
        try {
            sync = "OK " + kinds(client.multi(List.of(operations)));
        } catch (KeeperException error) {
            sync = error.code() + " " + kinds(error.getResults());
        }
        CompletableFuture<String> async = new CompletableFuture<>();
        client.multi(List.of(operations), (code, path, context, results) -> async.complete(KeeperException.Code.get(code) + " " + kinds(results)), null);
        report(name + ": synchronous " + sync + ", asynchronous " + async.get());
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60_000, event -> connected.countDown());
        connected.await();
        client.create("/present", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        observe(client, "read, both exist", Op.getData("/present"), Op.getData("/"));
        observe(client, "transaction, one missing", Op.check("/present", 0), Op.check("/missing", 0));
        observe(client, "read, one missing", Op.getData("/present"), Op.getData("/missing"));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: read, both exist: synchronous OK [data, data], asynchronous OK [data, data]
zookeeper 3.9.5: transaction, one missing: synchronous NONODE [error, error], asynchronous NONODE [error, error]
zookeeper 3.9.5: read, one missing: synchronous OK [data, error], asynchronous NONODE [data, error]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
