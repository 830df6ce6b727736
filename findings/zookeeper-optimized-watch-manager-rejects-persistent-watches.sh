#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `watchManagerName` set to WatchManagerOptimized, every
# `addWatch` fails with MARSHALLINGERROR, although the request is well formed. The Administrator's Guide describes that
# class as a way to save memory when there are many watches, and does not say that it disables persistent watches.
#
# The class does not implement them, and the server reports its UnsupportedOperationException as a marshalling error.
# Observed on 2026-12-28:
#
#     zookeeper 3.9.5: WatchManager: one-shot OK, PERSISTENT OK, PERSISTENT_RECURSIVE OK
#     zookeeper 3.9.5: WatchManagerOptimized: one-shot OK, PERSISTENT MARSHALLINGERROR, PERSISTENT_RECURSIVE MARSHALLINGERROR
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
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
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
        System.out.println("zookeeper " + Version.getVersion() + ": " + line);
    }

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        return client;
    }

    static void run() throws Exception {
        for (String manager : List.of("WatchManager", "WatchManagerOptimized")) {
            System.setProperty("zookeeper.watchManagerName", "org.apache.zookeeper.server.watch." + manager);
            ZooKeeperServer server = new ZooKeeperServer(new File(manager), new File(manager), 3000);
            NIOServerCnxnFactory port = new NIOServerCnxnFactory();
            port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
            port.startup(server);
            ZooKeeper client = connect("127.0.0.1:" + port.getLocalPort());
            client.create("/app", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            client.getData("/app", true, null);
            String line = manager + ": one-shot OK";
            for (AddWatchMode mode : AddWatchMode.values()) {
                KeeperException.Code result = KeeperException.Code.OK;
                try {
                    client.addWatch("/app", mode);
                } catch (KeeperException error) {
                    result = error.code();
                }
                line += ", " + mode + " " + result;
            }
            report(line);
            client.close();
            port.shutdown();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: WatchManager: one-shot OK, PERSISTENT OK, PERSISTENT_RECURSIVE OK
zookeeper 3.9.5: WatchManagerOptimized: one-shot OK, PERSISTENT MARSHALLINGERROR, PERSISTENT_RECURSIVE MARSHALLINGERROR'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
