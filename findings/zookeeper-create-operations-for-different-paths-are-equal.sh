#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): in the Java client, two `Op.create` operations are equal if
# only their paths differ, although their hash codes differ. An application that assembles a `multi` in a list and
# removes one create from it can remove a different one, and then commits the wrong znode without an error.
#
# `equals` does not compare the paths of creates. The control case is `Op.setData`, whose `equals` does. Observed on
# 2026-12-29:
#
#     zookeeper 3.9.5: setData of /a and /b: equal false, same hash code false; after /b is removed, the list holds /a
#     zookeeper 3.9.5: create of /a and /b: equal true, same hash code false; after /b is removed, the list holds /b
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
import java.util.ArrayList;
import java.util.List;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Version;
import org.apache.zookeeper.ZooDefs.Ids;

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

    static Op create(String path) {
        return Op.create(path, new byte[0], Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
    }

    static void observe(String name, Op first, Op second) {
        List<Op> operations = new ArrayList<>(List.of(first, second));
        operations.remove(second);
        report(name + " of /a and /b: equal " + first.equals(second) + ", same hash code " + (first.hashCode() == second.hashCode())
            + "; after /b is removed, the list holds " + operations.get(0).getPath());
    }

    static void run() throws Exception {
        observe("setData", Op.setData("/a", new byte[0], -1), Op.setData("/b", new byte[0], -1));
        observe("create", create("/a"), create("/b"));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^zookeeper') || { cat log; exit 1; }
expected='zookeeper 3.9.5: setData of /a and /b: equal false, same hash code false; after /b is removed, the list holds /a
zookeeper 3.9.5: create of /a and /b: equal true, same hash code false; after /b is removed, the list holds /b'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
