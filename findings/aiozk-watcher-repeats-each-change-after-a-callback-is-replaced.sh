#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): each time a DataWatcher's only callback is replaced, by
# `remove_callback` followed directly by `add_callback`, the callback is called once more for every later change. A
# watcher with one registered callback is expected to report one write once, as it does before the first replacement.
#
# `remove_callback` cancels the task that watches the path, but the task catches CancelledError and continues if the
# path has a callback again. `add_callback` has started another task by then. Observed on 2026-12-29:
#
#     aiozk 0.32.0: replacements: 0, calls for one write: 1
#     aiozk 0.32.0: replacements: 1, calls for one write: 2
#     aiozk 0.32.0: replacements: 2, calls for one write: 3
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
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await client.start()
    await client.create("/config", b"initial")
    watcher, values = client.recipes.DataWatcher(), []
    callback = lambda value: values.append(value)
    watcher.add_callback("/config", callback)
    for replacements in range(3):
        if replacements:
            watcher.remove_callback("/config", callback)
            callback = lambda value: values.append(value)
            watcher.add_callback("/config", callback)
        await asyncio.sleep(2)
        values.clear()
        await client.set_data("/config", b"%d" % replacements, force=True)
        await asyncio.sleep(2)
        print(f"aiozk {version('aiozk')}: replacements: {replacements}, calls for one write: {len(values)}")
    watcher.remove_callback("/config", callback)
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
expected='aiozk 0.32.0: replacements: 0, calls for one write: 1
aiozk 0.32.0: replacements: 1, calls for one write: 2
aiozk 0.32.0: replacements: 2, calls for one write: 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
