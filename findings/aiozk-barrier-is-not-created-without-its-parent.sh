#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the parent of a Barrier's path does not exist, `create` returns
# normally but creates nothing. `wait` then returns at once, although the barrier was never lifted. The README's example
# calls `create` on a nested path without creating its parents, and a Lock does create them.
#
# `create` ensures the recipe's base path, but Barrier leaves that at its default, `/`. The NoNode error from creating
# the barrier's znode is caught, and the create is not retried. Observed on 2026-12-29:
#
#     aiozk 0.32.0: existing parent: create returns, the znode exists: True, wait times out
#     aiozk 0.32.0: missing parent: create returns, the znode exists: False, wait returns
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    aiozk==0.32.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, socket, subprocess, time
from importlib.metadata import version
from aiozk import ZKClient, exc

async def main():
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await client.start()
    await client.create("/existing")
    for parent in "existing", "missing":
        path = f"/{parent}/barrier"
        await client.recipes.Barrier(path).create()
        exists = await client.exists(path)
        try:
            await client.recipes.Barrier(path).wait(timeout=3)
            outcome = "returns"
        except exc.TimeoutError:
            outcome = "times out"
        print(f"aiozk {version('aiozk')}: {parent} parent: create returns, the znode exists: {exists}, wait {outcome}")
    async with client.recipes.Lock("/missing/lock"):
        assert await client.exists("/missing")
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
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='aiozk 0.32.0: existing parent: create returns, the znode exists: True, wait times out
aiozk 0.32.0: missing parent: create returns, the znode exists: False, wait returns'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
