#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): once any DataWatcher has been created with `wait_for_create=True`,
# every DataWatcher of the process behaves as if it had that option, even one that existed before, on another client. A
# watcher without the option is expected to stop when its znode is deleted. It now also reports the next znode at that
# path.
#
# The constructor appends the event type to a list that belongs to the class. Observed on 2027-01-04:
#
#     aiozk 0.32.0: alone: first, deleted
#     aiozk 0.32.0: beside a watcher with wait_for_create: first, deleted, second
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

async def observe(client, watcher, path):
    calls = asyncio.Queue()
    await client.create(path, data="first")
    watcher.add_callback(path, lambda data: calls.put_nowait("deleted" if data is exc.NoNode else data.decode()))
    seen = [await calls.get()]
    await client.delete(path)
    seen.append(await calls.get())
    await client.create(path, data="second")
    try:
        seen.append(await asyncio.wait_for(calls.get(), 5))
    except TimeoutError:
        pass
    return ", ".join(seen)

async def main():
    client, other = (ZKClient(f"127.0.0.1:{port}", session_timeout=60) for _ in range(2))
    await client.start()
    await other.start()
    watcher = client.recipes.DataWatcher()
    print(f"aiozk {version('aiozk')}: alone:", await observe(client, watcher, "/a"))
    other.recipes.DataWatcher(wait_for_create=True)
    print(f"aiozk {version('aiozk')}: beside a watcher with wait_for_create:", await observe(client, watcher, "/b"))
    watcher.remove_callback("/b", *watcher.callbacks["/b"])
    await client.close()
    await other.close()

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
expected='aiozk 0.32.0: alone: first, deleted
aiozk 0.32.0: beside a watcher with wait_for_create: first, deleted, second'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
