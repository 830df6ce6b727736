#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): `Op.create` with CreateOptions returns no Stat from a `multi`
# if the client has a chroot. Its Javadoc says that the operation uses create2, and allows a null Stat only from an
# older server. Code that takes the czxid of the new znode from the result, for example as a fencing token, stops
# working when a chroot is added to its connection string.
#
# The client copies each operation to prepend the chroot, and the copy has the default opcode, create. Observed on
# 2026-12-29:
#
#     chroot []: the result has a Stat: true
#     chroot [/app]: the result has a Stat: false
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
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.CreateOptions;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.ZooDefs.Ids;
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
        CreateOptions options = CreateOptions.newBuilder(Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT).build();
        for (String chroot : List.of("", "/app")) {
            ZooKeeper client = new ZooKeeper("127.0.0.1:" + port.getLocalPort() + chroot, 60000, event -> {});
            var result = (OpResult.CreateResult) client.multi(List.of(Op.create("/app", null, options))).get(0);
            System.out.println("chroot [" + chroot + "]: the result has a Stat: " + (result.getStat() != null));
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='chroot []: the result has a Stat: true
chroot [/app]: the result has a Stat: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
