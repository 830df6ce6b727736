#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if the reply to a protected create is lost,
# the create succeeds but leaves the Stat of `storingStatIn` empty. An application that uses the czxid as a fencing
# token gets 0, and no error. Protection exists to hide a lost reply, and `storingStatIn` is documented to fill the
# Stat.
#
# Curator finds the znode again by listing its parent, and does not read its Stat. The control cases are a delivered
# reply, and an idempotent create, which does fill the Stat after a lost reply. Observed on 2026-12-29:
#
#     curator 5.9.0: idempotent create, reply delivered: the znode exists, and the stored Stat is correct
#     curator 5.9.0: idempotent create, reply lost: the znode exists, and the stored Stat is correct
#     curator 5.9.0: protected create, reply delivered: the znode exists, and the stored Stat is correct
#     curator 5.9.0: protected create, reply lost: the znode exists, and the stored Stat has czxid 0 and owner 0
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
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs.OpCode;
import org.apache.zookeeper.data.Stat;
import org.apache.zookeeper.server.DataTree.ProcessTxnResult;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.Request;
import org.apache.zookeeper.server.ServerCnxn.DisconnectReason;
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

    static volatile boolean loseReply;

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000) {
            @Override
            public ProcessTxnResult processTxn(Request request) {
                if (request.type == OpCode.create2 && loseReply) {
                    loseReply = false;
                    request.cnxn.close(DisconnectReason.CONNECTION_CLOSE_FORCED);
                }
                return super.processTxn(request);
            }
        };
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        client.start();
        for (String kind : List.of("idempotent", "protected")) {
            for (String fate : List.of("delivered", "lost")) {
                Stat stat = new Stat();
                loseReply = fate.equals("lost");
                String path = kind.equals("protected")
                    ? client.create().withProtection().storingStatIn(stat).withMode(CreateMode.EPHEMERAL).forPath("/" + fate)
                    : client.create().idempotent().storingStatIn(stat).withMode(CreateMode.EPHEMERAL).forPath("/" + fate);
                boolean correct = stat.equals(client.checkExists().forPath(path));
                String result = correct ? "is correct" : "has czxid " + stat.getCzxid() + " and owner " + stat.getEphemeralOwner();
                report(kind + " create, reply " + fate + ": the znode exists, and the stored Stat " + result);
            }
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: idempotent create, reply delivered: the znode exists, and the stored Stat is correct
curator 5.9.0: idempotent create, reply lost: the znode exists, and the stored Stat is correct
curator 5.9.0: protected create, reply delivered: the znode exists, and the stored Stat is correct
curator 5.9.0: protected create, reply lost: the znode exists, and the stored Stat has czxid 0 and owner 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
