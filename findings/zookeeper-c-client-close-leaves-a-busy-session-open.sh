#!/usr/bin/env bash
# The C client of Apache ZooKeeper 3.8.0 (Debian): if asynchronous writes are outstanding, `zookeeper_close` returns
# ZOK, but some of the writes are lost, and the session and its ephemeral znodes remain until the session times out. The
# header says that the function flushes outstanding requests, and that the session is no longer valid afterwards.
#
# After sending its close request, the client waits only until the socket is readable. The reply to an earlier request
# satisfies that wait, so the client closes the socket before the server has processed the remaining requests. The
# outcome depends on timing, so the script makes up to five attempts. The session timeout is 40 seconds. Observed on
# 2026-12-29:
#
#     0 writes outstanding: close returns 0; writes lost: False; ephemeral stays 30 s: False
#     5000 writes outstanding: close returns 0; writes lost: True; ephemeral stays 30 s: True
#
# Needs Debian 12, python3 with pip, gcc, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libzookeeper-mt-dev=3.8.0-11+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.c <<'C'
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

static void on_set(int code, const struct Stat *stat, const void *context) {}

int main(int count, char **arguments) {
    zhandle_t *client = zookeeper_init(arguments[1], NULL, 40000, NULL, NULL, 0);
    while (zoo_state(client) != ZOO_CONNECTED_STATE) usleep(50000);
    assert(zoo_create(client, arguments[2], "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0) == ZOK);
    for (int left = atoi(arguments[4]); left > 0; left--) {
        assert(zoo_aset(client, arguments[3], "x", 1, -1, on_set, NULL) == ZOK);
    }
    printf("%d\n", zookeeper_close(client));
}
C
gcc -DTHREADED -Idebian/usr/include -o main main.c debian/usr/lib/*/libzookeeper_mt.a -lpthread -lm
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
address = f"127.0.0.1:{port}"
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(address, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
client.start(300)
for writes, attempts in (0, 1), (5000, 5):
    for attempt in range(attempts):
        path = f"/member-{writes}-{attempt}"
        data = client.create(f"/data-{writes}-{attempt}")
        code = subprocess.check_output(["./main", address, path, data, str(writes)], text=True).strip()
        closed = time.monotonic()
        while client.exists(path):
            time.sleep(0.5)
        # The session has ended, so none of its writes can still be applied.
        lost, remains = client.exists(data).version < writes, time.monotonic() - closed > 30
        if lost and remains:
            break
    print(f"{writes} writes outstanding: close returns {code}; writes lost: {lost}; ephemeral stays 30 s: {remains}")
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='0 writes outstanding: close returns 0; writes lost: False; ephemeral stays 30 s: False
5000 writes outstanding: close returns 0; writes lost: True; ephemeral stays 30 s: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
