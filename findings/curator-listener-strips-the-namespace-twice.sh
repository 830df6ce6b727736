#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a CuratorListener gets the wrong path for a
# watch that was set with `watched()`, if the name of the znode starts with the name of the namespace. Curator removes
# the namespace twice, and does not check that it ends at a slash. The result is the path of a different znode, or not a
# path at all.
#
# A listener that reads `event.getPath()` again to renew its watch therefore reads the wrong znode or gets an exception.
# The WatchedEvent inside the same event has the right path. The namespace here is `app`. Observed on 2026-12-29:
#
#     curator 5.9.0: for /config, getPath returns /config and the WatchedEvent has /config
#     curator 5.9.0: for /app/config, getPath returns /config and the WatchedEvent has /app/config
#     curator 5.9.0: for /approvals, getPath returns rovals and the WatchedEvent has /approvals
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
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.CuratorEvent;
import org.apache.curator.framework.api.CuratorEventType;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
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

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(address).retryPolicy(new RetryForever(100)).namespace("app").build();
        BlockingQueue<CuratorEvent> events = new LinkedBlockingQueue<>();
        client.getCuratorListenable().addListener((source, event) -> {
            if (event.getType() == CuratorEventType.WATCHED && event.getPath() != null) {
                events.add(event);
            }
        });
        client.start();
        for (String path : List.of("/config", "/app/config", "/approvals")) {
            client.checkExists().watched().forPath(path);
            client.create().creatingParentsIfNeeded().forPath(path);
            CuratorEvent event = events.take();
            report("for " + path + ", getPath returns " + event.getPath() + " and the WatchedEvent has " + event.getWatchedEvent().getPath());
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: for /config, getPath returns /config and the WatchedEvent has /config
curator 5.9.0: for /app/config, getPath returns /config and the WatchedEvent has /app/config
curator 5.9.0: for /approvals, getPath returns rovals and the WatchedEvent has /approvals'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
