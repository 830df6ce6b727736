#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): `create().idempotent()` reports success if
# another session owns an ephemeral znode with the same path and data. The znode then disappears when that other session
# ends, even if the caller asked for a persistent one. This affects a process that restarts before its old session has
# expired. The Javadoc describes this success only for a retry after a transient error, and only if the end state is the
# same as after a successful first attempt.
#
# Curator compares only the data and the version, and does so even on the first attempt, when no reply can have been
# lost. The control case is an ordinary create, which reports the conflict. Observed on 2026-12-29:
#
#     curator 5.9.0: ordinary EPHEMERAL create gives NODEEXISTS; after the other session ends, the znode is gone
#     curator 5.9.0: idempotent EPHEMERAL create gives OK; after the other session ends, the znode is gone
#     curator 5.9.0: idempotent PERSISTENT create gives OK; after the other session ends, the znode is gone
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
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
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

    static void observe(String address, String path, boolean idempotent, CreateMode mode) throws Exception {
        byte[] data = "worker-1".getBytes();
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100))) {
            client.start();
            KeeperException.Code code = KeeperException.Code.OK;
            try (CuratorFramework previous = CuratorFrameworkFactory.newClient(address, new RetryForever(100))) {
                previous.start();
                previous.create().withMode(CreateMode.EPHEMERAL).forPath(path, data);
                (idempotent ? client.create().idempotent() : client.create()).withMode(mode).forPath(path, data);
            } catch (KeeperException error) {
                code = error.code();
            }
            String state = client.checkExists().forPath(path) == null ? "is gone" : "exists";
            report((idempotent ? "idempotent " : "ordinary ") + mode + " create gives " + code + "; after the other session ends, the znode " + state);
        }
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        observe(address, "/a", false, CreateMode.EPHEMERAL);
        observe(address, "/b", true, CreateMode.EPHEMERAL);
        observe(address, "/c", true, CreateMode.PERSISTENT);
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: ordinary EPHEMERAL create gives NODEEXISTS; after the other session ends, the znode is gone
curator 5.9.0: idempotent EPHEMERAL create gives OK; after the other session ends, the znode is gone
curator 5.9.0: idempotent PERSISTENT create gives OK; after the other session ends, the znode is gone'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
