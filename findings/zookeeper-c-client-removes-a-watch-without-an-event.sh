#!/usr/bin/env bash
# The C client of Apache ZooKeeper 3.8.0 (Debian): removing a data watch or a child watch succeeds, but the watcher is
# not called. The Programmer's Guide says that a successful removal triggers a data-remove or child-remove event, and
# makes no exception for C. The Java client, which runs here for comparison, delivers both.
#
# The server sends no such event, so each client has to generate it. A C watcher that frees its context on its last call
# never gets that call. Both programs wait for an asynchronous `sync`, whose callback runs after all earlier events.
# Observed on 2026-12-29:
#
#     C: removal of the data watch returns 0, of the child watch 0; events: 0
#     Java: events: [DataWatchRemoved, ChildWatchRemoved]
#
# Needs Debian 12, python3, gcc, and a JDK, version 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libzookeeper-mt-dev=3.8.0-11+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.c <<'C'
#include <assert.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

static int events;
static sem_t synced;

static void watcher(zhandle_t *client, int type, int state, const char *path, void *context) {
    events += type != ZOO_SESSION_EVENT;
}

static void on_sync(int code, const char *path, const void *context) {
    sem_post(&synced);
}

int main(int count, char **arguments) {
    struct Stat stat;
    struct String_vector children;
    sem_init(&synced, 0, 0);
    zhandle_t *client = zookeeper_init(arguments[1], NULL, 40000, NULL, NULL, 0);
    while (zoo_state(client) != ZOO_CONNECTED_STATE) usleep(50000);
    assert(zoo_wexists(client, "/", watcher, NULL, &stat) == ZOK);
    assert(zoo_wget_children(client, "/", watcher, NULL, &children) == ZOK);
    int data = zoo_remove_watches(client, "/", ZWATCHTYPE_DATA, watcher, NULL, 0);
    int child = zoo_remove_watches(client, "/", ZWATCHTYPE_CHILD, watcher, NULL, 0);
    assert(zoo_async(client, "/", on_sync, NULL) == ZOK);
    sem_wait(&synced);
    printf("C: removal of the data watch returns %d, of the child watch %d; events: %d\n", data, child, events);
    zookeeper_close(client);
}
C
gcc -DTHREADED -Idebian/usr/include -o main main.c debian/usr/lib/*/libzookeeper_mt.a -lpthread -lm
cat >Finding.java <<'JAVA'
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;

public class Finding {
    public static void main(String[] arguments) throws Exception {
        try (ZooKeeper client = new ZooKeeper(arguments[0], 40000, event -> {})) {
            List<Watcher.Event.EventType> events = new CopyOnWriteArrayList<>();
            Watcher watcher = event -> events.add(event.getType());
            client.exists("/", watcher);
            client.getChildren("/", watcher);
            client.removeWatches("/", watcher, Watcher.WatcherType.Data, false);
            client.removeWatches("/", watcher, Watcher.WatcherType.Children, false);
            CountDownLatch synced = new CountDownLatch(1);
            client.sync("/", (code, path, context) -> synced.countDown(), null);
            synced.await();
            System.out.println("Java: events: " + events);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time

def is_serving():
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(b"srvr")
            return b"Mode:" in connection.makefile("rb").read()
    except OSError:
        return False

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
subprocess.run(["java", "Finding.java", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='C: removal of the data watch returns 0, of the child watch 0; events: 0
Java: events: [DataWatchRemoved, ChildWatchRemoved]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
