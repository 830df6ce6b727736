#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) with Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): if Kazoo reads a new Counter with
# `support_curator=True` before Curator has used the path, Curator's SharedCount throws BufferUnderflowException from
# getCount. Kazoo documents this option for sharing a counter with SharedCount.
#
# Reading the value creates the znode with empty data, which Kazoo takes as the default value. SharedCount only writes its
# seed if the znode is missing, and expects four bytes. The counter works once Kazoo has changed it. Observed on
# 2026-12-28:
#
#     kazoo 2.11.0: /read has the value 0 in 0 bytes
#     kazoo 2.11.0: /changed has the value 1 in 4 bytes
#     curator 5.4.0: getCount of /read throws BufferUnderflowException
#     curator 5.4.0: getCount of /changed returns 1
#
# Needs Debian 12, python3 with pip, and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcurator-{client,framework,recipes}-java=5.4.0-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper \
    guava curator-client curator-framework curator-recipes)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
cat >Finding.java <<'JAVA'
import java.nio.BufferUnderflowException;
import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.retry.RetryForever;

public class Finding {
    static CuratorFramework connect(int port) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    public static void main(String[] arguments) {
        try {
            run(connect(Integer.parseInt(arguments[0])));
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run(CuratorFramework client) throws Exception {
        for (String path : List.of("/read", "/changed")) {
            SharedCount count = new SharedCount(client, path, 0);
            count.start();
            String result;
            try {
                result = "returns " + count.getCount();
            } catch (BufferUnderflowException error) {
                result = "throws BufferUnderflowException";
            }
            System.out.println("curator 5.4.0: getCount of " + path + " " + result);
        }
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for path in ["/read", "/changed"]:
    counter = client.Counter(path, support_curator=True)
    if path == "/changed":
        counter += 1
    print(f"kazoo {__version__}: {path} has the value {counter.value} in {client.exists(path).dataLength} bytes", flush=True)
subprocess.run(["java", "-Xmx128m", "Finding.java", str(port)], check=True)
PYTHON
) || { cat log; exit 1; }
expected='kazoo 2.11.0: /read has the value 0 in 0 bytes
kazoo 2.11.0: /changed has the value 1 in 4 bytes
curator 5.4.0: getCount of /read throws BufferUnderflowException
curator 5.4.0: getCount of /changed returns 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
