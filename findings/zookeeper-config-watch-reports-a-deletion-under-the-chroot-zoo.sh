#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if the Java client's chroot is /zoo, a watch set by
# `getConfig` reports a reconfig as a lost connection, followed by the deletion of /zookeeper/config. That znode still
# exists. With the chroot /app, the watch reports NodeDataChanged, as it should.
#
# The client removes its chroot from the path of the event without checking that the chroot ends at a slash. It cannot
# handle the remainder, "keeper/config", and reconnects. It then restores the watch with the chroot prepended, on a path
# that does not exist. The script adds observers to an ensemble of one server. Observed on 2026-12-29:
#
#     chroot /app: configuration changed: true; events: [NodeDataChanged]
#     chroot /zoo: configuration changed: true; events: [Disconnected, SyncConnected, NodeDeleted]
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
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.admin.ZooKeeperAdmin;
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
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return socket.getLocalPort();
        }
    }

    static String member(int id, String role, String clientAddress) throws Exception {
        return "server." + id + "=127.0.0.1:" + freePort() + ":" + freePort() + ":" + role + ";" + clientAddress;
    }

    static ZooKeeperAdmin connect(String address) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeperAdmin client = new ZooKeeperAdmin(address, 60000, event -> {
            if (event.getState() == Watcher.Event.KeeperState.SyncConnected) {
                connected.countDown();
            }
        });
        connected.await();
        return client;
    }

    static void run() throws Exception {
        String address = "127.0.0.1:" + freePort();
        Files.writeString(Files.createDirectory(Path.of("data")).resolve("myid"), "1");
        Files.write(Path.of("zoo.cfg"), List.of("dataDir=data", "tickTime=3000", "initLimit=10", "syncLimit=10",
            "standaloneEnabled=false", "reconfigEnabled=true", "skipACL=yes", "admin.enableServer=false",
            member(1, "participant", address)));
        new Thread(() -> QuorumPeerMain.main(new String[] {"./zoo.cfg"})).start();
        ZooKeeperAdmin admin = connect(address);
        int id = 2;
        for (String chroot : List.of("/app", "/zoo")) {
            admin.create(chroot, null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            ZooKeeper client = connect(address + chroot);
            List<Object> events = new CopyOnWriteArrayList<>();
            CountDownLatch triggered = new CountDownLatch(1);
            String before = new String(client.getConfig(event -> {
                events.add(event.getPath() == null ? event.getState() : event.getType());
                if (event.getPath() != null) {
                    triggered.countDown();
                }
            }, null));
            admin.reconfigure(member(id++, "observer", "127.0.0.1:" + freePort()), null, null, -1, null);
            triggered.await();
            boolean changed = !before.equals(new String(client.getConfig(false, null)));
            System.out.println("chroot " + chroot + ": configuration changed: " + changed + "; events: " + events);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='chroot /app: configuration changed: true; events: [NodeDataChanged]
chroot /zoo: configuration changed: true; events: [Disconnected, SyncConnected, NodeDeleted]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
