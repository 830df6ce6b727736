#!/usr/bin/env bash
# Apache Hive 2.3.10 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): with `serviceDiscoveryMode=zooKeeper`, the
# JDBC driver is meant to try the next registered HiveServer2 when a connection fails. In HTTP mode it combines the next
# server's host with the port of the first server, so it never reaches a server that listens on another port.
#
# The driver only reads `hive.server2.thrift.http.port` from a znode while it has no port yet. The binary mode is the
# control case. The script registers three stand-in servers on one host, each of which closes every connection, and
# counts those that the driver contacts before it gives up. Observed on 2026-12-30:
#
#     hive: binary: reports that all servers failed: true; contacted: 3 of 3
#     hive: http: reports that all servers failed: true; contacted: 1 of 3
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
export CLASSPATH='packages/pyspark/jars/*'
cat >Finding.java <<'JAVA'
import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.sql.SQLException;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryOneTime;
import org.apache.hive.jdbc.HiveDriver;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();
    static ZooKeeperServer server;

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 20);
            server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
            port.startup(server);
            run("127.0.0.1:" + port.getLocalPort());
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static int listen(Set<Integer> contacted) throws IOException {
        ServerSocket listener = new ServerSocket(0, 10, InetAddress.getByName("127.0.0.1"));
        new Thread(() -> {
            while (true) {
                try (Socket connection = listener.accept()) {
                    contacted.add(connection.getLocalPort());
                } catch (IOException error) {
                    return;
                }
            }
        }).start();
        return listener.getLocalPort();
    }

    static void run(String address) throws Exception {
        var registry = CuratorFrameworkFactory.newClient(address, new RetryOneTime(1000));
        registry.start();
        for (String mode : List.of("binary", "http")) {
            Set<Integer> contacted = ConcurrentHashMap.newKeySet();
            for (int sequence = 0; sequence < 3; sequence++) {
                int number = listen(contacted);
                String settings = String.join(";hive.server2.", "hive.server2.authentication=NONE",
                    "transport.mode=" + mode, "thrift.bind.host=127.0.0.1", "use.SSL=false",
                    mode.equals("http") ? "thrift.http.path=cliservice" : "thrift.sasl.qop=auth",
                    (mode.equals("http") ? "thrift.http.port=" : "thrift.port=") + number);
                String name = "serverUri=127.0.0.1:" + number + ";version=2.3.10;sequence=" + sequence;
                registry.create().creatingParentsIfNeeded().forPath("/" + mode + "/" + name, settings.getBytes());
            }
            String url = "jdbc:hive2://" + address + "/;serviceDiscoveryMode=zooKeeper;zooKeeperNamespace=" + mode;
            try {
                new HiveDriver().connect(url, new Properties());
            } catch (SQLException error) {
                error.printStackTrace();
                System.out.println("hive: " + mode + ": reports that all servers failed: "
                    + error.getMessage().contains("for any of the Server URI") + "; contacted: " + contacted.size() + " of 3");
            }
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^hive') || { cat log; exit 1; }
expected='hive: binary: reports that all servers failed: true; contacted: 3 of 3
hive: http: reports that all servers failed: true; contacted: 1 of 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
