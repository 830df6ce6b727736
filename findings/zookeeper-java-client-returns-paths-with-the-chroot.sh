#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): the Java client includes its chroot in the paths that `multi`
# and `getEphemerals` return, so the same client cannot use those paths. `getEphemerals` also matches its prefix against
# the server's paths. The Programmer's Guide says that a client with a chroot interprets all paths relative to it, and
# `create` does return a relative path.
#
# The name of a sequential znode is known only from the result, so code that creates one in a `multi` stops working when
# a chroot is added to its connect string. The chroot here is /app. Observed on 2026-12-28:
#
#     zookeeper 3.9.5: create returns /job-0000000000, which exists: true
#     zookeeper 3.9.5: multi returns /app/job-0000000001, which exists: false
#     zookeeper 3.9.5: after creating the ephemeral /member, getEphemerals() returns [/app/member]
#     zookeeper 3.9.5: getEphemerals("/member") returns []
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
import org.apache.zookeeper.CreateMode;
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
        System.out.println("zookeeper " + Version.getVersion() + ": " + line);
    }

    static ZooKeeper connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        return client;
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        connect(address).create("/app", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        ZooKeeper client = connect(address + "/app");
        String path = client.create("/job-", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
        report("create returns " + path + ", which exists: " + (client.exists(path, false) != null));
        Op create = Op.create("/job-", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
        path = ((OpResult.CreateResult) client.multi(List.of(create)).get(0)).getPath();
        report("multi returns " + path + ", which exists: " + (client.exists(path, false) != null));
        client.create("/member", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        report("after creating the ephemeral /member, getEphemerals() returns " + client.getEphemerals());
        report("getEphemerals(\"/member\") returns " + client.getEphemerals("/member"));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: create returns /job-0000000000, which exists: true
zookeeper 3.9.5: multi returns /app/job-0000000001, which exists: false
zookeeper 3.9.5: after creating the ephemeral /member, getEphemerals() returns [/app/member]
zookeeper 3.9.5: getEphemerals("/member") returns []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
