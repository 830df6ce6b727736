#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): if one member joins a group with a znode that has no data,
# `GroupMember.getCurrentMembers` throws a NullPointerException in the other members until that member leaves.
# ZooKeeper's own shell creates such a znode for `create -e PATH`. The Javadoc states no condition on the payload of
# other members.
#
# ZooKeeper distinguishes null data from empty data, and Curator copies the payloads into a map that rejects null
# values. A member with empty data is the control case. Observed on 2026-12-30:
#
#     curator 5.4.0: create -e /group/empty "": [curator, empty]
#     curator 5.4.0: create -e /group/none: NullPointerException
#     curator 5.4.0: delete /group/none: [curator, empty]
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcommons-cli-java=1.5.0-1 \
    libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper commons-cli guava curator-client curator-framework curator-recipes)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.TreeSet;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.nodes.GroupMember;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.ZooKeeperMain;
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

    static CuratorFramework connect() throws Exception {
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port.getLocalPort(), new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static String members(GroupMember member) {
        try {
            return new TreeSet<>(member.getCurrentMembers().keySet()).toString();
        } catch (NullPointerException error) {
            return "NullPointerException";
        }
    }

    static void run() throws Exception {
        CuratorFramework client = connect();
        client.create().forPath("/group");
        GroupMember member = new GroupMember(client, "/group", "curator", new byte[] {1});
        member.start();
        ZooKeeperMain shell = new ZooKeeperMain(connect().getZookeeperClient().getZooKeeper());
        for (String command : List.of("create -e /group/empty \"\"", "create -e /group/none", "delete /group/none")) {
            String before = members(member);
            shell.executeLine(command);
            while (members(member).equals(before)) Thread.sleep(50);
            System.out.println("curator 5.4.0: " + command + ": " + members(member));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.4.0: create -e /group/empty "": [curator, empty]
curator 5.4.0: create -e /group/none: NullPointerException
curator 5.4.0: delete /group/none: [curator, empty]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
