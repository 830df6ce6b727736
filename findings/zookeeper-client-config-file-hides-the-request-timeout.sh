#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): a ZKClientConfig that is constructed from a file ignores the system property
# `zookeeper.request.timeout`, even if the file does not mention it. The client's synchronous calls then have no
# timeout. The Javadoc of ZKConfig says that it reads both system properties and the file, and it does so for other
# properties, such as `zookeeper.disableAutoWatchReset`.
#
# Only the constructor without arguments reads this property. The control case uses that constructor and adds the same
# file afterwards. The script sends no traffic. Observed on 2026-12-29:
#
#     file added later: request timeout 5000, disableAutoWatchReset true, maxbuffer 2000000
#     file in the constructor: request timeout null, disableAutoWatchReset true, maxbuffer 2000000
#
# Needs Debian 12 and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >Finding.java <<'JAVA'
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.zookeeper.client.ZKClientConfig;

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

    static void report(String name, ZKClientConfig config) {
        System.out.println(name + ": request timeout " + config.getProperty("zookeeper.request.timeout")
            + ", disableAutoWatchReset " + config.getProperty("zookeeper.disableAutoWatchReset")
            + ", maxbuffer " + config.getProperty("jute.maxbuffer"));
    }

    static void run() throws Exception {
        System.setProperty("zookeeper.request.timeout", "5000");
        System.setProperty("zookeeper.disableAutoWatchReset", "true");
        File file = Files.writeString(Path.of("client.properties"), "jute.maxbuffer=2000000\n").toFile();
        ZKClientConfig added = new ZKClientConfig();
        added.addConfiguration(file);
        report("file added later", added);
        report("file in the constructor", new ZKClientConfig(file));
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log) || { cat log; exit 1; }
expected='file added later: request timeout 5000, disableAutoWatchReset true, maxbuffer 2000000
file in the constructor: request timeout null, disableAutoWatchReset true, maxbuffer 2000000'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
