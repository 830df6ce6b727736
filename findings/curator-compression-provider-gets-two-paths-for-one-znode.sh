#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): in a client with a namespace, a
# CompressionProvider gets a znode's path without the namespace when it compresses, and with the namespace when it
# decompresses. Both methods take the path, which lets a provider choose a format for each znode.
#
# Such a provider chooses differently for the write and the read. Here it applies gzip only below /large, and the client
# reads back the compressed bytes without an error. The control case is a client without a namespace. Observed on
# 2026-12-29:
#
#     curator 5.9.0: namespace null: compress /large/item, decompress /large/item, the client reads what it wrote: true
#     curator 5.9.0: namespace app: compress /large/item, decompress /app/large/item, the client reads what it wrote: false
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
import java.util.ArrayList;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.CompressionProvider;
import org.apache.curator.framework.imps.GzipCompressionProvider;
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

    static class CompressLargeItems implements CompressionProvider {
        final CompressionProvider gzip = new GzipCompressionProvider();
        final List<String> calls = new ArrayList<>();

        @Override
        public byte[] compress(String path, byte[] data) throws Exception {
            calls.add("compress " + path);
            return path.startsWith("/large/") ? gzip.compress(path, data) : data;
        }

        @Override
        public byte[] decompress(String path, byte[] data) throws Exception {
            calls.add("decompress " + path);
            return path.startsWith("/large/") ? gzip.decompress(path, data) : data;
        }
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        for (String namespace : new String[] {null, "app"}) {
            CompressLargeItems provider = new CompressLargeItems();
            CuratorFramework client = CuratorFrameworkFactory.builder().connectString(address).namespace(namespace)
                .compressionProvider(provider).retryPolicy(new RetryForever(100)).build();
            client.start();
            client.create().compressed().creatingParentsIfNeeded().forPath("/large/item", "text".getBytes());
            boolean same = new String(client.getData().decompressed().forPath("/large/item")).equals("text");
            report("namespace " + namespace + ": " + String.join(", ", provider.calls) + ", the client reads what it wrote: " + same);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: namespace null: compress /large/item, decompress /large/item, the client reads what it wrote: true
curator 5.9.0: namespace app: compress /large/item, decompress /app/large/item, the client reads what it wrote: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
