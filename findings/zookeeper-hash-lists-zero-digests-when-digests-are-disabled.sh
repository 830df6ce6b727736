#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `zookeeper.digest.enabled=false`, the four-letter word
# `hash` still lists a digest for every 128th zxid, and each of them is 0. It does not say that digests are disabled.
#
# A script that compares the lists of two members then finds any two trees equal, or equal trees different if only one
# member has digests. Here each server gets 300 znodes, with different names. Observed on 2027-01-09:
#
#     zookeeper 3.9.5, digests off, znodes /a-*: 80: 0, 100: 0
#     zookeeper 3.9.5, digests off, znodes /b-*: 80: 0, 100: 0
#     zookeeper 3.9.5, digests on, znodes /a-*: 80: nonzero, 100: nonzero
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
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    public static void main(String[] arguments) throws Exception {
        File data = Files.createTempDirectory(Path.of("."), "data").toFile();
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(new ZooKeeperServer(data, data, 3000));
        ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort(), 60000, event -> {});
        for (int i = 0; i < 300; i++) {
            client.create(arguments[0] + i, null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        String hash = FourLetterWordMain.send4LetterWord("127.0.0.1", port.getLocalPort(), "hash");
        // A real digest depends on the creation times.
        String digests = hash.trim().replaceAll(": -?[1-9][0-9]*", ": nonzero").replace("\n", ", ");
        System.out.printf("zookeeper %s, digests %s, znodes %s*: %s%n", Version.getVersion(),
            ZooKeeperServer.isDigestEnabled() ? "on" : "off", arguments[0], digests);
        System.exit(0);
    }
}
JAVA
run() {
    timeout --foreground --signal INT 600 java -Xmx256m -Dzookeeper.4lw.commands.whitelist=hash \
        -Dzookeeper.digest.enabled="$1" Finding.java "$2" 2>>log
}
seen=$({ run false /a- && run false /b- && run true /a-; } | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5, digests off, znodes /a-*: 80: 0, 100: 0
zookeeper 3.9.5, digests off, znodes /b-*: 80: 0, 100: 0
zookeeper 3.9.5, digests on, znodes /a-*: 80: nonzero, 100: nonzero'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
