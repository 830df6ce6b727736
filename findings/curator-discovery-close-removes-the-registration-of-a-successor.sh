#!/usr/bin/env bash
# Apache Curator 5.4.0 on ZooKeeper 3.8.0 (Debian): if a new process registers a service instance under the id of a
# process that is still shutting down, the old process's `close` deletes the new registration. The new process stays
# connected, receives no error, and is no longer discoverable. This affects an overlapping restart with a fixed instance
# id.
#
# `registerService` deliberately replaces a znode of another session, but `close` deletes the path without checking
# which session owns it. Curator registers an instance again only after a reconnect. Observed on 2026-12-29:
#
#     curator 5.4.0: the old process has registered; ports: [8080]
#     curator 5.4.0: the new process has registered; ports: [8081]
#     curator 5.4.0: 5 seconds after the old process has closed; ports: []
#
# Needs Debian 12, python3 with pip, and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libguava-java=31.1-1 libcurator-{client,framework,recipes,discovery}-java=5.4.0-3 \
    libjackson2-annotations-java=2.14.0-1 libjackson2-core-java=2.14.1-2~deb12u1 libjackson2-databind-java=2.14.0-1+deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper \
    guava curator-{client,framework,recipes,x-discovery} jackson-{annotations,core,databind})
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages kazoo==2.11.0
cat >Finding.java <<'JAVA'
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.*;

public class Finding {
    static ServiceDiscovery<Void> connect(String port) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, new RetryForever(100));
        client.start();
        client.blockUntilConnected();
        ServiceDiscovery<Void> discovery = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/services").build();
        discovery.start();
        return discovery;
    }

    public static void main(String[] arguments) {
        try {
            run(arguments[0]);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void run(String port) throws Exception {
        ServiceDiscovery<Void> oldProcess = connect(port), newProcess = connect(port);
        oldProcess.registerService(ServiceInstance.<Void>builder().name("web").id("web-1").port(8080).build());
        report(oldProcess, "the old process has registered");
        newProcess.registerService(ServiceInstance.<Void>builder().name("web").id("web-1").port(8081).build());
        report(newProcess, "the new process has registered");
        oldProcess.close();
        Thread.sleep(5000);
        report(newProcess, "5 seconds after the old process has closed");
    }

    static void report(ServiceDiscovery<Void> discovery, String when) throws Exception {
        Object ports = discovery.queryForInstances("web").stream().map(ServiceInstance::getPort).toList();
        System.out.println("curator 5.4.0: " + when + "; ports: " + ports);
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
subprocess.run(["java", "-Xmx128m", "Finding.java", str(port)], check=True)
PYTHON
) || { cat log; exit 1; }
expected='curator 5.4.0: the old process has registered; ports: [8080]
curator 5.4.0: the new process has registered; ports: [8081]
curator 5.4.0: 5 seconds after the old process has closed; ports: []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
