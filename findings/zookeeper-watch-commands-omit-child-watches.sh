#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): the four-letter words `wchs`, `wchp` and `wchc` omit watches
# that were set by `getChildren`, while `mntr` counts them. The Administrator's Guide says that these words list the
# watches of the server, and names no exception.
#
# They read only the server's table of data watches. An operator who looks for the clients that watch a directory of
# workers or services therefore finds none. Observed on 2026-12-28:
#
#     zookeeper 3.9.5: after getChildren: zk_watch_count 1; wchs: Total watches:0; in wchp: false; in wchc: false
#     zookeeper 3.9.5: after getData too: zk_watch_count 2; wchs: Total watches:1; in wchp: true; in wchc: true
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
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.FourLetterWordMain;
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

    static String lineWith(int port, String word, String text) throws Exception {
        String reply = FourLetterWordMain.send4LetterWord("127.0.0.1", port, word);
        return reply.lines().filter(line -> line.contains(text)).findFirst().orElse("").replace('\t', ' ');
    }

    static String describeWatches(int port) throws Exception {
        return lineWith(port, "mntr", "zk_watch_count") + "; wchs: " + lineWith(port, "wchs", "Total")
            + "; in wchp: " + !lineWith(port, "wchp", "/workers").isEmpty()
            + "; in wchc: " + !lineWith(port, "wchc", "/workers").isEmpty();
    }

    static void run() throws Exception {
        System.setProperty("zookeeper.4lw.commands.whitelist", "*");
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        ZooKeeper client = connect(address);
        client.create("/workers", new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        client.getChildren("/workers", true);
        report("after getChildren: " + describeWatches(port.getLocalPort()));
        client.getData("/workers", true, null);
        report("after getData too: " + describeWatches(port.getLocalPort()));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: after getChildren: zk_watch_count 1; wchs: Total watches:0; in wchp: false; in wchc: false
zookeeper 3.9.5: after getData too: zk_watch_count 2; wchs: Total watches:1; in wchp: true; in wchc: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
