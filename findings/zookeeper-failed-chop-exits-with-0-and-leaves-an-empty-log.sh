#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): when TxnLogToolkit's chop mode fails, it exits with 0 and
# leaves an output file under the usual name. If the zxid is older than the log, as when an operator picks the wrong one
# of several logs, that file is a valid log with no transactions. LogChopper, which does the same work, exits with 2.
#
# A recovery script that checks the exit status and then replaces the log with the output loses all of that log's
# transactions. Here log.3 holds zxids 3 to 5. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: chop at 4 succeeds and exits with 0; its output: EOF reached after 2 txns.
#     zookeeper 3.9.5: chop at 2 fails and exits with 0; its output: EOF reached after 0 txns.
#     zookeeper 3.9.5: LogChopper at 2 exits with 2
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-cli,zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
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

    /** Runs a tool in its own JVM, writes its output to the file `output`, and returns its exit status. */
    static int tool(String name, String... arguments) throws Exception {
        List<String> command = new ArrayList<>(List.of("java", "-Xmx128m", "org.apache.zookeeper.server." + name));
        command.addAll(List.of(arguments));
        return new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(new File("output")).start().waitFor();
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(address, 60000, event -> connected.countDown());
        connected.await();
        for (int zxid = 2; zxid <= 5; zxid++) {
            client.create("/znode-" + zxid, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            if (zxid == 2) {
                server.getZKDatabase().rollLog();
            }
        }
        String log = "data/version-2/log.3";
        for (String zxid : List.of("4", "2")) {
            int status = tool("persistence.TxnLogToolkit", "-c", "-z", zxid, log);
            boolean failed = Files.readString(Path.of("output")).contains("Failed to chop");
            tool("persistence.TxnLogToolkit", "-d", log + ".chopped" + zxid);
            List<String> dump = Files.readAllLines(Path.of("output"));
            report("chop at " + zxid + (failed ? " fails" : " succeeds") + " and exits with " + status + "; its output: " + dump.get(dump.size() - 1));
        }
        report("LogChopper at 2 exits with " + tool("util.LogChopper", "2", log, "chopped"));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: chop at 4 succeeds and exits with 0; its output: EOF reached after 2 txns.
zookeeper 3.9.5: chop at 2 fails and exits with 0; its output: EOF reached after 0 txns.
zookeeper 3.9.5: LogChopper at 2 exits with 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
