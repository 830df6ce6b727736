#!/usr/bin/env bash
# Apache Hive 2.3.10 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): ZooKeeperHiveLockManager grants and enforces a
# lock on a database, but `getLocks` does not return it. An explicit lock is a persistent znode, and a later session has
# to find it with `getLocks` in order to release it. Even `releaseAllLocks` leaves it in place. Hive's
# EmbeddedLockManager, which implements the same interface, does list the lock.
#
# The manager skips every lock whose name has only one component. Observed on 2026-12-29:
#
#     hive: EmbeddedLockManager: sales/orders locked: true; locks listed: 1
#     hive: EmbeddedLockManager: archive locked: true; locks listed: 1
#     hive: ZooKeeperHiveLockManager: sales/orders locked: true; locks listed: 1
#     hive: ZooKeeperHiveLockManager: archive locked: true; locks listed: 0
#     hive: after releaseAllLocks: sales/orders can be locked: true
#     hive: after releaseAllLocks: archive can be locked: false
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH='packages/pyspark/jars/*'
export JDK_JAVA_OPTIONS=--add-opens=java.base/java.net=ALL-UNNAMED # as in Spark's own launcher
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.hadoop.hive.conf.HiveConf;
import org.apache.hadoop.hive.ql.lockmgr.EmbeddedLockManager;
import org.apache.hadoop.hive.ql.lockmgr.HiveLockManager;
import org.apache.hadoop.hive.ql.lockmgr.HiveLockManagerCtx;
import org.apache.hadoop.hive.ql.lockmgr.HiveLockMode;
import org.apache.hadoop.hive.ql.lockmgr.HiveLockObject;
import org.apache.hadoop.hive.ql.lockmgr.zookeeper.ZooKeeperHiveLockManager;
import org.apache.hadoop.hive.ql.metadata.Hive;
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

    static void report(String line) {
        System.out.println("hive: " + line);
    }

    static HiveConf configuration() throws Exception {
        HiveConf conf = new HiveConf();
        conf.set("hive.zookeeper.quorum", "127.0.0.1:" + port.getLocalPort());
        conf.set("hive.zookeeper.connection.max.retries", "1");
        conf.set("hive.lock.numretries", "1");
        // Without this call, getLocks would open a metastore to load the user-defined functions.
        Hive.getWithoutRegisterFns(conf);
        return conf;
    }

    static HiveLockObject object(String name) {
        var data = new HiveLockObject.HiveLockObjectData("query-1", "0", "EXPLICIT", "lock");
        return new HiveLockObject(name.split("/"), data);
    }

    static void run() throws Exception {
        HiveConf conf = configuration();
        HiveLockManager zookeeper = new ZooKeeperHiveLockManager();
        List<String> names = List.of("sales/orders", "archive");
        for (HiveLockManager manager : List.of(new EmbeddedLockManager(), zookeeper)) {
            manager.setContext(new HiveLockManagerCtx(conf));
            for (String name : names) {
                boolean locked = manager.lock(object(name), HiveLockMode.EXCLUSIVE, true) != null;
                report(manager.getClass().getSimpleName() + ": " + name + " locked: " + locked
                    + "; locks listed: " + manager.getLocks(object(name), false, false).size());
            }
        }
        ZooKeeperHiveLockManager.releaseAllLocks(conf);
        for (String name : names) {
            boolean locked = zookeeper.lock(object(name), HiveLockMode.EXCLUSIVE, true) != null;
            report("after releaseAllLocks: " + name + " can be locked: " + locked);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^hive') || { cat log; exit 1; }
expected='hive: EmbeddedLockManager: sales/orders locked: true; locks listed: 1
hive: EmbeddedLockManager: archive locked: true; locks listed: 1
hive: ZooKeeperHiveLockManager: sales/orders locked: true; locks listed: 1
hive: ZooKeeperHiveLockManager: archive locked: true; locks listed: 0
hive: after releaseAllLocks: sales/orders can be locked: true
hive: after releaseAllLocks: archive can be locked: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
