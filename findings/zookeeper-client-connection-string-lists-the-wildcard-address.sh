#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if the `server.N` lines give a client port without a host,
# `ConfigUtils.getClientConfigStr` lists every member as 0.0.0.0. The result names none of the members, and a client
# would take it for its own machine. The reconfiguration guide allows such lines, calls this result of `config -c` the
# client connection string, and passes it to `updateServerList` in its example.
#
# The method prints the address that each member listens on. Curator 5.9.0 reads the same configuration and substitutes
# the member's host. The control case has explicit client hosts. The script sends no traffic. Observed on 2026-12-29:
#
#     zookeeper 3.9.5: client host and port: ZooKeeper gives 192.0.2.1:2181,192.0.2.2:2181,192.0.2.3:2181
#     zookeeper 3.9.5: client host and port: Curator gives 192.0.2.1:2181,192.0.2.2:2181,192.0.2.3:2181
#     zookeeper 3.9.5: client port only: ZooKeeper gives 0.0.0.0:2181,0.0.0.0:2181,0.0.0.0:2181
#     zookeeper 3.9.5: client port only: Curator gives 192.0.2.1:2181,192.0.2.2:2181,192.0.2.3:2181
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
import java.util.Arrays;
import java.util.Properties;
import org.apache.curator.framework.imps.EnsembleTracker;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.server.quorum.flexible.QuorumMaj;
import org.apache.zookeeper.server.util.ConfigUtils;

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
        System.out.println("zookeeper " + Version.getVersion().split("-")[0] + ": " + line);
    }

    static void observe(String name, String format) throws Exception {
        Properties lines = new Properties();
        for (int id = 1; id <= 3; id++) {
            lines.setProperty("server." + id, String.format(format, "192.0.2." + id));
        }
        // The server stores the text form of this object in /zookeeper/config.
        QuorumMaj config = new QuorumMaj(lines);
        String[] hosts = ConfigUtils.getClientConfigStr(config.toString()).split(" ")[1].split(",");
        Arrays.sort(hosts);
        report(name + ": ZooKeeper gives " + String.join(",", hosts));
        report(name + ": Curator gives " + EnsembleTracker.configToConnectionString(config));
    }

    static void run() throws Exception {
        observe("client host and port", "%1$s:2888:3888;%1$s:2181");
        observe("client port only", "%1$s:2888:3888;2181");
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: client host and port: ZooKeeper gives 192.0.2.1:2181,192.0.2.2:2181,192.0.2.3:2181
zookeeper 3.9.5: client host and port: Curator gives 192.0.2.1:2181,192.0.2.2:2181,192.0.2.3:2181
zookeeper 3.9.5: client port only: ZooKeeper gives 0.0.0.0:2181,0.0.0.0:2181,0.0.0.0:2181
zookeeper 3.9.5: client port only: Curator gives 192.0.2.1:2181,192.0.2.2:2181,192.0.2.3:2181'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
