#!/usr/bin/env bash
# Apache Flink 2.3.0 with its bundled Curator 5.9.0 and ZooKeeper 3.7.2 (PyPI's apache-flink-libraries): if two
# instances of ZooKeeperStateHandleStore call `addAndLock` for one path at the same time, both calls succeed. The state
# of the slower caller is not in ZooKeeper, and that caller holds no lock, so the other instance can remove the entry.
# The method is documented to fail if the path exists. Flink keeps execution plans and checkpoints in this store.
#
# `addAndLock` checks that the znode is absent, writes the state to a file, and then creates the znode. It attributes
# NODEEXISTS to a retry of its own request, without comparing the data or the owner of the lock. In the second case, A
# adds its state while B is writing its file. No connection is lost. Observed on 2026-12-30:
#
#     flink: sequential: B's add raises AlreadyExistException; stored: state of A; locks: 1; A can remove it: true
#     flink: overlapping: B's add returns the state of B; stored: state of A; locks: 1; A can remove it: true
#
# Needs python3 with pip, a JDK, version 17 or later, and 1 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    apache-flink-libraries==2.3.0
export CLASSPATH=packages/pyflink/lib/flink-dist-2.3.0.jar
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.util.ZooKeeperUtils;
import org.apache.flink.shaded.zookeeper3.org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.flink.shaded.zookeeper3.org.apache.zookeeper.server.ZooKeeperServer;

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

    static void run() throws Exception {
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 20);
        port.startup(new ZooKeeperServer(new File("data"), new File("data"), 3000));
        Configuration config = new Configuration();
        config.setString("high-availability.zookeeper.quorum", "127.0.0.1:" + port.getLocalPort());
        config.setString("high-availability.storageDir", new File("storage").getAbsolutePath());
        var files = ZooKeeperUtils.<String>createFileSystemStateStorage(config, "state");
        var clientA = ZooKeeperUtils.startCuratorFramework(config, Throwable::printStackTrace).asCuratorFramework();
        var clientB = ZooKeeperUtils.startCuratorFramework(config, Throwable::printStackTrace).asCuratorFramework();
        for (String order : List.of("sequential", "overlapping")) {
            var a = ZooKeeperUtils.createZooKeeperStateHandleStore(clientA, "/" + order, files);
            var b = ZooKeeperUtils.<String>createZooKeeperStateHandleStore(clientB, "/" + order, state -> {
                if (order.equals("overlapping")) a.addAndLock("/job", "state of A");
                return files.store(state);
            });
            if (order.equals("sequential")) a.addAndLock("/job", "state of A");
            String result;
            try {
                result = "returns the " + b.addAndLock("/job", "state of B").retrieveState();
            } catch (Exception error) {
                result = "raises " + error.getClass().getSimpleName();
            }
            System.out.println("flink: " + order + ": B's add " + result
                + "; stored: " + a.getAndLock("/job").retrieveState()
                + "; locks: " + clientA.getChildren().forPath("/" + order + "/job/locks").size()
                + "; A can remove it: " + a.releaseAndTryRemove("/job"));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^flink') || { cat log; exit 1; }
expected="flink: sequential: B's add raises AlreadyExistException; stored: state of A; locks: 1; A can remove it: true
flink: overlapping: B's add returns the state of B; stored: state of A; locks: 1; A can remove it: true"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
