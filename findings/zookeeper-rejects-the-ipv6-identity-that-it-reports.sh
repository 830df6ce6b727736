#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): for a client that connects over IPv6, `whoAmI` reports an identity in the `ip`
# scheme, but the server rejects that same identity in an ACL. A tool that restricts a znode to its own address
# therefore works over IPv4 and fails over IPv6. The programmer's guide describes the scheme's id as the IP address of
# the client's host, and does not limit it to IPv4. Observed on 2026-12-29:
#
#     zookeeper 3.8.0: whoAmI reports ip:127.0.0.1; a create with that ACL: OK
#     zookeeper 3.8.0: whoAmI reports ip:0:0:0:0:0:0:0:1; a create with that ACL: INVALIDACL
#
# Needs Debian 12, IPv6 on the loopback interface, and a JDK, version 17. Fails if the behaviour changes.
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
cat >Main.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.*;
import org.apache.zookeeper.*;
import org.apache.zookeeper.data.*;
import org.apache.zookeeper.server.*;

public class Main {
    public static void main(String[] args) throws Exception {
        var server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        boolean start = true;
        for (String host : List.of("127.0.0.1", "[::1]")) {
            var listener = ServerCnxnFactory.createFactory(new InetSocketAddress(host, 0), 10);
            listener.startup(server, start);
            start = false;
            var client = new ZooKeeper(host + ":" + listener.getLocalPort(), 60_000, event -> {});
            ClientInfo me = client.whoAmI().get(0);
            var acl = new ArrayList<>(List.of(new ACL(ZooDefs.Perms.ALL, new Id(me.getAuthScheme(), me.getUser()))));
            var code = KeeperException.Code.OK;
            try {
                client.create("/own-", new byte[0], acl, CreateMode.PERSISTENT_SEQUENTIAL);
            } catch (KeeperException error) {
                code = error.code();
            }
            System.out.printf("zookeeper %s: whoAmI reports %s:%s; a create with that ACL: %s%n",
                Version.getVersion().split("-")[0], me.getAuthScheme(), me.getUser(), code);
        }
        Runtime.getRuntime().halt(0);
    }
}
JAVA
seen=$(timeout 300 java -Xmx256m Main.java)
expected='zookeeper 3.8.0: whoAmI reports ip:127.0.0.1; a create with that ACL: OK
zookeeper 3.8.0: whoAmI reports ip:0:0:0:0:0:0:0:1; a create with that ACL: INVALIDACL'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
