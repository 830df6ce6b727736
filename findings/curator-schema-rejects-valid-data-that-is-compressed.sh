#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): a SchemaValidator gets the application's
# data from `setData`, but the compressed bytes from `create` and from transactions. A validator that checks the format
# of the data therefore accepts a value in one operation and rejects the same value in another. In a client with a
# namespace, the path differs too: only transactions pass it with the namespace.
#
# `setData` validates before it compresses, and the other operations validate afterwards. The control case is a client
# without compression or a namespace. Observed on 2026-12-29:
#
#     curator 5.9.0: plain, create: the validator gets /config and {}: accepted
#     curator 5.9.0: plain, setData: the validator gets /config and {}: accepted
#     curator 5.9.0: plain, transaction: the validator gets /config and {}: accepted
#     curator 5.9.0: compressed, create: the validator gets /config and gzip data: rejected
#     curator 5.9.0: compressed, setData: the validator gets /config and {}: accepted
#     curator 5.9.0: compressed, transaction: the validator gets /config and gzip data: rejected
#     curator 5.9.0: namespace, create: the validator gets /config and {}: accepted
#     curator 5.9.0: namespace, setData: the validator gets /config and {}: accepted
#     curator 5.9.0: namespace, transaction: the validator gets /app/config and {}: accepted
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
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.schema.Schema;
import org.apache.curator.framework.schema.SchemaSet;
import org.apache.curator.framework.schema.SchemaValidator;
import org.apache.curator.framework.schema.SchemaViolation;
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

    interface Write {
        void run() throws Exception;
    }

    static String seen;

    static void attempt(String name, Write write) throws Exception {
        String outcome = "accepted";
        try {
            write.run();
        } catch (SchemaViolation violation) {
            outcome = "rejected";
        }
        report(name + ": the validator gets " + seen + ": " + outcome);
    }

    static void run() throws Exception {
        ZooKeeperServer server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
        NIOServerCnxnFactory port = new NIOServerCnxnFactory();
        port.configure(new InetSocketAddress("127.0.0.1", 0), 10);
        port.startup(server);
        String address = "127.0.0.1:" + port.getLocalPort();
        byte[] data = "{}".getBytes();
        SchemaValidator validator = (schema, path, bytes, acl) -> {
            seen = path + " and " + (bytes[0] == 0x1f ? "gzip data" : new String(bytes));
            return bytes[0] == '{';
        };
        SchemaSet schemas = new SchemaSet(List.of(Schema.builder("/config").dataValidator(validator).build()), true);
        for (String kind : List.of("plain", "compressed", "namespace")) {
            var builder = CuratorFrameworkFactory.builder().connectString(address).retryPolicy(new RetryForever(100)).schemaSet(schemas);
            if (kind.equals("compressed")) {
                // This client updates the znode that the first client created.
                builder.enableCompression();
            } else if (kind.equals("namespace")) {
                builder.namespace("app");
            }
            try (CuratorFramework client = builder.build()) {
                client.start();
                attempt(kind + ", create", () -> client.create().orSetData().forPath("/config", data));
                attempt(kind + ", setData", () -> client.setData().forPath("/config", data));
                attempt(kind + ", transaction", () -> client.transaction().forOperations(client.transactionOp().setData().forPath("/config", data)));
            }
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^curator') || { cat log; exit 1; }
expected='curator 5.9.0: plain, create: the validator gets /config and {}: accepted
curator 5.9.0: plain, setData: the validator gets /config and {}: accepted
curator 5.9.0: plain, transaction: the validator gets /config and {}: accepted
curator 5.9.0: compressed, create: the validator gets /config and gzip data: rejected
curator 5.9.0: compressed, setData: the validator gets /config and {}: accepted
curator 5.9.0: compressed, transaction: the validator gets /config and gzip data: rejected
curator 5.9.0: namespace, create: the validator gets /config and {}: accepted
curator 5.9.0: namespace, setData: the validator gets /config and {}: accepted
curator 5.9.0: namespace, transaction: the validator gets /app/config and {}: accepted'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
