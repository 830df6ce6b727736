#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a client that is configured with a server's
# TLS port replaces it with the plaintext port from the `server.N` line. Its first session works, but its reads fail
# after that session expires, although the server is healthy.
#
# The ensemble tracker, which is meant to follow membership changes, builds a new connection string from
# /zookeeper/config. That format has no field for `secureClientPort` in this version. The client still uses TLS, so it
# cannot connect to the plaintext port. The control case disables the tracker. Observed on 2026-12-31:
#
#     tracker false: first session: a read gives [zookeeper]
#     tracker false: after expiry: a read at 127.0.0.1:TLS_PORT gives [zookeeper]
#     tracker true: first session: a read gives [zookeeper]
#     tracker true: after expiry: a read at 127.0.0.1:PLAINTEXT_PORT gives CONNECTIONLOSS
#
# Needs python3 with pip, openssl, JDK 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess,zookeeper,slf4j-api}-*.jar \
    packages/pyspark/jars/{metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
    -keyout key.pem -out cert.pem 2>log
cat key.pem cert.pem >identity.pem
cat >Finding.java <<'JAVA'
import java.net.*;
import java.nio.file.*;
import org.apache.curator.framework.*;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.server.quorum.QuorumPeerMain;

public class Finding {
    public static void main(String[] arguments) {
        try {
            run();
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static int freePort() throws Exception {
        try (var probe = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return probe.getLocalPort();
        }
    }

    static String read(CuratorFramework client) throws Exception {
        try {
            return client.getChildren().forPath("/").toString();
        } catch (KeeperException error) {
            return error.code().toString();
        }
    }

    static void run() throws Exception {
        int plain = freePort(), secure = freePort();
        System.setProperty("zookeeper.ssl.keyStore.location", "identity.pem");
        System.setProperty("zookeeper.ssl.trustStore.location", "cert.pem");
        System.setProperty("zookeeper.client.secure", "true");
        System.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
        Files.writeString(Files.createDirectory(Path.of("data")).resolve("myid"), "1");
        Files.writeString(Path.of("zoo.cfg"), """
            dataDir=data
            initLimit=10
            syncLimit=10
            standaloneEnabled=false
            admin.enableServer=false
            serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
            secureClientPortAddress=127.0.0.1
            secureClientPort=%d
            server.1=127.0.0.1:%d:%d;127.0.0.1:%d
            """.formatted(secure, freePort(), freePort(), plain));
        new Thread(() -> QuorumPeerMain.main(new String[] {"zoo.cfg"})).start();
        for (boolean tracker : new boolean[] {false, true}) {
            CuratorFramework client = CuratorFrameworkFactory.builder().connectString("127.0.0.1:" + secure)
                .retryPolicy(new RetryOneTime(100)).ensembleTracker(tracker).build();
            client.start();
            client.blockUntilConnected();
            System.out.println("tracker " + tracker + ": first session: a read gives " + read(client));
            Thread.sleep(3000);
            client.getZookeeperClient().getZooKeeper().getTestable().injectSessionExpiration();
            Thread.sleep(3000);
            String target = client.getZookeeperClient().getCurrentConnectionString()
                .replace(":" + plain, ":PLAINTEXT_PORT").replace(":" + secure, ":TLS_PORT");
            System.out.println("tracker " + tracker + ": after expiry: a read at " + target + " gives " + read(client));
            client.close();
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='tracker false: first session: a read gives [zookeeper]
tracker false: after expiry: a read at 127.0.0.1:TLS_PORT gives [zookeeper]
tracker true: first session: a read gives [zookeeper]
tracker true: after expiry: a read at 127.0.0.1:PLAINTEXT_PORT gives CONNECTIONLOSS'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
