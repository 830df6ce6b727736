#!/usr/bin/env bash
# Zuul 14.3.0 (PyPI) on ZooKeeper 3.8.0 (Debian): Zuul extends Kazoo with `add_watch`, but two kinds of event never
# reach the callback. A persistent watch gets no child events, and a recursive watch on `/` gets no events for other
# znodes. ZooKeeper's Java client, which runs here for comparison, delivers both.
#
# Zuul's connection handler passes child events only to one-shot watchers, and omits the root when it lists the
# ancestors of a path. Zuul's own caches use recursive watches below the root, which work. Each line has the events from
# creating a child of the watched znode. Observed on 2026-12-29:
#
#     zuul 14.3.0: PERSISTENT_RECURSIVE on /a: [CREATED /a/x]
#     zuul 14.3.0: PERSISTENT on /b: []
#     zuul 14.3.0: PERSISTENT_RECURSIVE on /: []
#     java client: PERSISTENT_RECURSIVE on /a: [NodeCreated /a/y]
#     java client: PERSISTENT on /b: [NodeChildrenChanged /b]
#     java client: PERSISTENT_RECURSIVE on /: [NodeCreated /y]
#
# Needs Debian 12, python3 (3.11) with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages zuul==14.3.0 \
    kazoo==2.11.0
cat >Finding.java <<'JAVA'
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

public class Finding {
    static void watch(String port, String path, AddWatchMode mode, String child) throws Exception {
        try (ZooKeeper client = new ZooKeeper("127.0.0.1:" + port, 60000, event -> {})) {
            client.exists("/", false);
            List<String> events = new ArrayList<>();
            client.addWatch(path, event -> events.add(event.getType() + " " + event.getPath()), mode);
            client.create(child, null, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            CompletableFuture<String> seen = new CompletableFuture<>();
            client.sync("/", (code, synced, context) -> seen.complete(events.toString()), null);
            System.out.println("java client: " + mode + " on " + path + ": " + seen.get());
        }
    }

    public static void main(String[] args) throws Exception {
        watch(args[0], "/a", AddWatchMode.PERSISTENT_RECURSIVE, "/a/y");
        watch(args[0], "/b", AddWatchMode.PERSISTENT, "/b/y");
        watch(args[0], "/", AddWatchMode.PERSISTENT_RECURSIVE, "/y");
    }
}
JAVA
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, threading
from importlib.metadata import version
from zuul.zk import ZooKeeperClient
from zuul.zk.vendor.states import AddWatchMode

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
for path, mode, child in [("/a", "PERSISTENT_RECURSIVE", "/a/x"), ("/b", "PERSISTENT", "/b/x"),
                          ("/", "PERSISTENT_RECURSIVE", "/x")]:
    zuul = ZooKeeperClient(f"127.0.0.1:{port}", timeout=60)
    zuul.connect()
    client, events, done = zuul.client, [], threading.Event()
    client.ensure_path(path)
    client.add_watch(path, lambda event: events.append(f"{event.type} {event.path}"), getattr(AddWatchMode, mode))
    client.create(child)
    # Callbacks run in order, so this one runs after any callback for the create.
    client.exists(child, lambda event: done.set())
    client.delete(child)
    assert done.wait(60)
    created = [event for event in events if not event.startswith("DELETED")]
    print(f"zuul {version('zuul')}: {mode} on {path}: [{', '.join(created)}]", flush=True)
    zuul.disconnect()
subprocess.run(["java", "-Xmx128m", "Finding.java", str(port)], check=True)
PYTHON
) || { cat log; exit 1; }
expected='zuul 14.3.0: PERSISTENT_RECURSIVE on /a: [CREATED /a/x]
zuul 14.3.0: PERSISTENT on /b: []
zuul 14.3.0: PERSISTENT_RECURSIVE on /: []
java client: PERSISTENT_RECURSIVE on /a: [NodeCreated /a/y]
java client: PERSISTENT on /b: [NodeChildrenChanged /b]
java client: PERSISTENT_RECURSIVE on /: [NodeCreated /y]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
