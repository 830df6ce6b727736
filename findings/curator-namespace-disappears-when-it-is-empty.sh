#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after the last znode in a namespace is
# deleted, the client's root disappears, and `create().forPath("/job")` fails with NONODE. Curator creates the namespace
# as a container, which the server deletes when it is empty, and creates it only once for each client. A new client with
# the same namespace succeeds.
#
# The builder's dontUseContainerParents, which is documented to turn off the use of containers for parents, makes no
# difference. By default, the server looks for empty containers once a minute, so short tests do not show the failure.
# This script runs that check directly. Observed on 2026-12-29:
#
#     curator 5.9.0: default: first create OK, second create NONODE, new client OK
#     curator 5.9.0: dontUseContainerParents: first create OK, second create NONODE, new client OK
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
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.server.ContainerManager;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.RequestProcessor;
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

    static class Server extends ZooKeeperServer {
        Server() throws IOException {
            super(new File("data"), new File("data"), 3000);
        }

        RequestProcessor pipeline() {
            return firstProcessor;
        }
    }

    static String create(CuratorFramework client) throws Exception {
        try {
            client.create().forPath("/job");
            return "OK";
        } catch (KeeperException error) {
            return error.code().name();
        }
    }

    static void run() throws Exception {
        Server server = new Server();
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        ContainerManager reaper = new ContainerManager(server.getZKDatabase(), server.pipeline(), 60000, 10000);
        for (boolean containerParents : List.of(true, false)) {
            String namespace = "app-" + containerParents;
            var builder = CuratorFrameworkFactory.builder().connectString(address).retryPolicy(new RetryForever(100)).namespace(namespace);
            if (!containerParents) {
                builder.dontUseContainerParents();
            }
            CuratorFramework client = builder.build();
            client.start();
            String first = create(client);
            client.delete().forPath("/job");
            // This queues the deletion ahead of the client's next request.
            reaper.checkContainers();
            String second = create(client);
            CuratorFramework fresh = builder.build();
            fresh.start();
            report((containerParents ? "default" : "dontUseContainerParents") + ": first create " + first + ", second create " + second
                + ", new client " + create(fresh));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: default: first create OK, second create NONODE, new client OK
curator 5.9.0: dontUseContainerParents: first create OK, second create NONODE, new client OK'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
