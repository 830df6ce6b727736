#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): if the connection string has IP addresses, the Java client's `updateServerList` drops
# the connection even if the list is unchanged, and requests in flight fail with CONNECTIONLOSS. The Javadoc has IP
# addresses in its example, and gives two reasons for a disconnect: the current server was removed, or the list has
# grown. Version 3.9.5 behaves the same.
#
# The client's SASL setup, which is enabled by default, looks up the name of the server's address. The client later
# compares that name with the text in the new list. It concludes that its server was removed. This needs an address that
# has a name, as 127.0.0.1 does. The control case gives the server by name. Observed on 2026-12-29:
#
#     localhost: states [SyncConnected]
#     127.0.0.1: states [SyncConnected, Disconnected, SyncConnected]
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 20);
            port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
            run();
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run() throws Exception {
        for (String host : List.of("localhost", "127.0.0.1")) {
            String address = host + ":" + port.getLocalPort();
            List<Watcher.Event.KeeperState> states = new CopyOnWriteArrayList<>();
            ZooKeeper client = new ZooKeeper(address, 60000, event -> states.add(event.getState()));
            client.exists("/", false);
            client.updateServerList(address);
            // The callback of a successful request runs after all earlier changes of state.
            CompletableFuture<Integer> result;
            do {
                var attempt = result = new CompletableFuture<>();
                client.sync("/", (code, path, context) -> attempt.complete(code), null);
            } while (result.get() != 0);
            System.out.println(host + ": states " + states);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='localhost: states [SyncConnected]
127.0.0.1: states [SyncConnected, Disconnected, SyncConnected]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
