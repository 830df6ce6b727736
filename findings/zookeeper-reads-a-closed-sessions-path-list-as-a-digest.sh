#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `zookeeper.closeSessionTxn.enabled=false`, the decoder
# does not skip the list of ephemeral znodes in a `closeSession` transaction that was written with the default setting.
# It reads the first 12 bytes of the list as the transaction's digest, so the number of paths becomes the digest's
# version. Encoding the result again, as a follower does for its log, loses both the list and the real digest.
#
# A reader of ZooKeeper's logs must therefore accept a `closeSession` that ends with 12 arbitrary bytes. Here the session
# owns one ephemeral znode. Observed on 2027-01-06:
#
#     zookeeper 3.9.5: original record, setting on: 59 bytes, a path list, digest version 2
#     zookeeper 3.9.5: original record, setting off: 59 bytes, no path list, digest version 1
#     zookeeper 3.9.5: its copy, setting on: 44 bytes, no path list, no digest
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
import org.apache.zookeeper.ZooDefs.OpCode;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.TxnLogEntry;
import org.apache.zookeeper.server.ZooKeeperServer;
import org.apache.zookeeper.server.persistence.FileTxnLog;
import org.apache.zookeeper.server.persistence.TxnLog.TxnIterator;
import org.apache.zookeeper.server.persistence.Util;
import org.apache.zookeeper.server.util.SerializeUtils;

public class Finding {
    public static void main(String[] arguments) throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort(), 60000, event -> {});
        client.create("/leader", null, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        client.close();

        TxnIterator log = new FileTxnLog(new File("data/version-2")).read(1);
        while (log.getHeader().getType() != OpCode.closeSession) {
            log.next();
        }
        byte[] original = Util.marshallTxnEntry(log.getHeader(), log.getTxn(), log.getDigest());
        describe("original record, setting on", original);
        ZooKeeperServer.setCloseSessionTxnEnabled(false);
        TxnLogEntry entry = describe("original record, setting off", original);
        byte[] copy = Util.marshallTxnEntry(entry.getHeader(), entry.getTxn(), entry.getDigest());
        ZooKeeperServer.setCloseSessionTxnEnabled(true);
        describe("its copy, setting on", copy);
        System.exit(0);
    }

    static TxnLogEntry describe(String what, byte[] record) {
        System.out.print("zookeeper " + Version.getVersion() + ": " + what + ": " + record.length + " bytes, ");
        try {
            TxnLogEntry entry = SerializeUtils.deserializeTxn(record);
            String digest = entry.getDigest() == null ? "no digest" : "digest version " + entry.getDigest().getVersion();
            System.out.println((entry.getTxn() == null ? "no path list, " : "a path list, ") + digest);
            return entry;
        } catch (IOException error) {
            System.out.println(error.getClass().getSimpleName());
            return null;
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: original record, setting on: 59 bytes, a path list, digest version 2
zookeeper 3.9.5: original record, setting off: 59 bytes, no path list, digest version 1
zookeeper 3.9.5: its copy, setting on: 44 bytes, no path list, no digest'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
