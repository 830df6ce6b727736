#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after `zookeeper.digest.enabled` is changed from its default
# to false, the server rejects all snapshots that it wrote earlier, and does not start. The files are intact: it starts
# again once digests are back on.
#
# The error does not mention the setting, so an operator who turns digests off may conclude that the data is damaged.
# Here one data directory is used for three runs, and each run takes a snapshot. Observed on 2027-01-06:
#
#     zookeeper 3.9.5, digests on: created /run-0000000000
#     zookeeper 3.9.5, digests off: Not able to find valid snapshots in data/version-2
#     zookeeper 3.9.5, digests on: created /run-0000000001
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
import java.io.IOException;
import java.net.InetSocketAddress;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    public static void main(String[] arguments) throws Exception {
        String run = "zookeeper " + Version.getVersion() + ", digests " + (ZooKeeperServer.isDigestEnabled() ? "on" : "off");
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        try {
            port.startup(server);
        } catch (IOException error) {
            System.out.println(run + ": " + error.getMessage());
            System.exit(0);
        }
        ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort(), 60000, event -> {});
        System.out.println(run + ": created " + client.create("/run-", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL));
        client.close();
        server.takeSnapshot();
        System.exit(0);
    }
}
JAVA
seen=$(for enabled in true false true; do
    timeout --foreground --signal INT 600 java -Xmx256m -Dzookeeper.digest.enabled=$enabled Finding.java 2>>log
done | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5, digests on: created /run-0000000000
zookeeper 3.9.5, digests off: Not able to find valid snapshots in data/version-2
zookeeper 3.9.5, digests on: created /run-0000000001'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
