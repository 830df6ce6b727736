#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the session of a DoubleBarrier's first member ends, a member that
# is waiting in `leave` gets a KeyError while a third member is still working. In ZooKeeper's double barrier recipe, to
# which aiozk's README refers, the waiter lists the members again and waits for the next one. It does so in aiozk if a
# later member's session ends instead.
#
# The waiter has deleted its own znode and watches the first member's. When that znode is deleted, `leave` repeats its
# loop, which assumes that the caller still has a znode unless no members remain. Observed on 2026-12-29:
#
#     aiozk 0.32.0: member 2 is gone, member 0 works: leave of member 1 waits
#     aiozk 0.32.0: member 0 is gone, member 2 works: leave of member 1 raises KeyError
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
from aiozk import ZKClient

async def main():
    observer = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await observer.start()

    async def wait_for_members(count):
        while sum(name != "sentinel" for name in await observer.get_children(path)) != count:
            await asyncio.sleep(0.05)

    for gone, worker in (2, 0), (0, 2):
        path = await observer.create(f"/barrier{gone}")
        clients = [ZKClient(f"127.0.0.1:{port}", session_timeout=60) for _ in range(3)]
        barriers, entries = [], []
        for client in clients:
            await client.start()
            barriers.append(client.recipes.DoubleBarrier(path, 3))
            entries.append(asyncio.create_task(barriers[-1].enter(timeout=60)))
            await wait_for_members(len(entries))
        await asyncio.gather(*entries)
        leaving = asyncio.create_task(barriers[1].leave(timeout=60))
        await wait_for_members(2)
        await asyncio.sleep(1)
        await clients.pop(gone).close()
        await asyncio.wait([leaving], timeout=5)
        outcome = f"raises {type(leaving.exception()).__name__}" if leaving.done() else "waits"
        print(f"aiozk {version('aiozk')}: member {gone} is gone, member {worker} works: leave of member 1 {outcome}")
        await asyncio.gather(barriers[worker].leave(timeout=60), leaving, return_exceptions=True)
        for client in clients:
            await client.close()
    await observer.close()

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
expected='aiozk 0.32.0: member 2 is gone, member 0 works: leave of member 1 waits
aiozk 0.32.0: member 0 is gone, member 2 works: leave of member 1 raises KeyError'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
