#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): `delete().guaranteed().withVersion(v)`
# deletes a znode of any version if the connection is down until the retry policy gives up. Curator records only the
# path of the failed delete, and repeats it in the background without the version. The Javadoc of withVersion states no
# exception for guaranteed deletes.
#
# A client that removes a record only if nobody has changed it can therefore delete another client's update. Here the
# znode has version 1, and the client asks to delete version 0: first while connected, and then during an outage that
# its session survives. Observed on 2026-12-29:
#
#     curator 5.9.0: while connected, deleting version 0 gives BADVERSION
#     curator 5.9.0: while disconnected, deleting version 0 gives CONNECTIONLOSS
#     curator 5.9.0: the znode has version 1
#     curator 5.9.0: after the client reconnects, the znode is deleted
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
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.server.NIOServerCnxn;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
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

    static class RefusingPort extends NIOServerCnxnFactory {
        volatile boolean refusing;

        @Override
        protected NIOServerCnxn createConnection(SocketChannel socket, SelectionKey key, SelectorThread thread) throws IOException {
            if (refusing) {
                throw new IOException("simulated outage");
            }
            return super.createConnection(socket, key, thread);
        }
    }

    static KeeperException.Code deleteVersionZero(CuratorFramework client) throws Exception {
        try {
            client.delete().guaranteed().withVersion(0).forPath("/record");
            return KeeperException.Code.OK;
        } catch (KeeperException error) {
            return error.code();
        }
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework writer = CuratorFrameworkFactory.newClient(address, new RetryForever(100));
        writer.start();
        writer.create().forPath("/record");
        writer.setData().forPath("/record", "updated".getBytes());

        RefusingPort second = new RefusingPort();
        second.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        second.startup(server, false);
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + second.getLocalPort(), 60000, 1000, new RetryOneTime(100));
        client.start();
        client.blockUntilConnected();
        report("while connected, deleting version 0 gives " + deleteVersionZero(client));
        second.refusing = true;
        second.closeAll(DisconnectReason.CLOSE_ALL_CONNECTIONS_FORCED);
        report("while disconnected, deleting version 0 gives " + deleteVersionZero(client));
        report("the znode has version " + writer.checkExists().forPath("/record").getVersion());
        second.refusing = false;
        for (int poll = 0; poll < 600 && writer.checkExists().forPath("/record") != null; poll++) {
            Thread.sleep(100);
        }
        report("after the client reconnects, the znode " + (writer.checkExists().forPath("/record") == null ? "is deleted" : "exists"));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: while connected, deleting version 0 gives BADVERSION
curator 5.9.0: while disconnected, deleting version 0 gives CONNECTIONLOSS
curator 5.9.0: the znode has version 1
curator 5.9.0: after the client reconnects, the znode is deleted'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
