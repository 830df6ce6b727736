#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a Lease with `limit=1` is granted to all of three concurrent callers.
# No connection or session is lost.
#
# `obtain` counts the holders and then creates its znode, and does not count again. The callers here share one session,
# so the server always handles the three reads before the first create. Observed on 2026-12-28:
#
#     aiozk 0.32.0: limit 1, sequential calls: obtain returns [True, False, False], holders: 1
#     aiozk 0.32.0: limit 1, concurrent calls: obtain returns [True, True, True], holders: 3
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages aiozk==0.32.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, socket, subprocess, time
from datetime import timedelta
from importlib.metadata import version
from aiozk import ZKClient

async def main():
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await client.start()
    for order in "sequential", "concurrent":
        path = "/" + order
        await client.create(path)
        calls = [client.recipes.Lease(path, limit=1).obtain(timedelta(hours=1)) for _ in range(3)]
        results = await asyncio.gather(*calls) if order == "concurrent" else [await call for call in calls]
        holders = len(await client.get_children(path))
        print(f"aiozk {version('aiozk')}: limit 1, {order} calls: obtain returns {results}, holders: {holders}")
    await client.close()

def is_serving():
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(b"srvr")
            return connection.recv(100).startswith(b"Zookeeper version")
    except OSError:
        return False

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='aiozk 0.32.0: limit 1, sequential calls: obtain returns [True, False, False], holders: 1
aiozk 0.32.0: limit 1, concurrent calls: obtain returns [True, True, True], holders: 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
