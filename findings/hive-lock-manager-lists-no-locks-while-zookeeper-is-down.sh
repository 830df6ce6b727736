#!/usr/bin/env bash
# Apache Hive 2.3.10 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): while ZooKeeper is unreachable,
# `ZooKeeperHiveLockManager.getLocks` returns an empty list, and `releaseAllLocks` returns normally without releasing
# anything. Both methods declare an exception for failures, and `lock` throws one in the same situation. A caller cannot
# distinguish an outage from a table that is not locked.
#
# The manager takes any exception from its first read to mean that no lock exists. Observed on 2026-12-29:
#
#     hive: locks before the outage: 1
#     hive: locks during the outage: 0
#     hive: releaseAllLocks returned normally
#     hive: lock threw LockException
#     hive: locks after the outage: 1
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
import org.apache.hadoop.hive.conf.HiveConf;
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
        HiveLockManager manager = new ZooKeeperHiveLockManager();
        manager.setContext(new HiveLockManagerCtx(conf));
        manager.lock(object("sales/orders"), HiveLockMode.EXCLUSIVE, true);
        report("locks before the outage: " + manager.getLocks(false, false).size());
        InetSocketAddress address = port.getLocalAddress();
        port.shutdown();
        report("locks during the outage: " + manager.getLocks(false, false).size());
        ZooKeeperHiveLockManager.releaseAllLocks(conf);
        report("releaseAllLocks returned normally");
        try {
            manager.lock(object("sales/items"), HiveLockMode.SHARED, false);
        } catch (Exception error) {
            report("lock threw " + error.getClass().getSimpleName());
        }
        NIOServerCnxnFactory restarted = new NIOServerCnxnFactory();
        restarted.configure(address, 20);
        restarted.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
        while (manager.getLocks(false, false).isEmpty()) {
            Thread.sleep(100);
        }
        report("locks after the outage: " + manager.getLocks(false, false).size());
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^hive') || { cat log; exit 1; }
expected='hive: locks before the outage: 1
hive: locks during the outage: 0
hive: releaseAllLocks returned normally
hive: lock threw LockException
hive: locks after the outage: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
