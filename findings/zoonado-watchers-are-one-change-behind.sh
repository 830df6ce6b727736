#!/usr/bin/env bash
# Zoonado 0.9.2 (PyPI) with Python 3.6 (conda-forge) on ZooKeeper 3.8.0 (Debian): when a znode changes, a DataWatcher
# passes the previous value to its callback. The current value is only delivered after the next change. TreeCache is
# built on this watcher, so it stays one change behind for as long as the znode is idle. Zoonado's own callbacks treat
# the argument as the new value.
#
# The watcher reads the znode, waits for the watch event, and then delivers the result of the earlier read. Observed on
# 2026-12-29:
#
#     zoonado 0.9.2: znode: v1; callback has received: v0; TreeCache: v0
#     zoonado 0.9.2: znode: v2; callback has received: v0, v1; TreeCache: v1
#     zoonado 0.9.2: znode: v3; callback has received: v0, v1, v2; TreeCache: v2
#
# Needs Debian 12 on amd64, python3 (3.11) with pip, micromamba, and java 17. Fails if the behaviour changes.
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
micromamba create --quiet --yes --prefix "$folder/python" --channel conda-forge python=3.6.15 \
    >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target old \
    zoonado==0.9.2 tornado==6.1 six==1.17.0 setuptools==59.6.0
cat >finding.py <<'PYTHON'
import sys
from tornado import gen, ioloop
from zoonado import Zoonado

async def main():
    client, writer = (Zoonado(sys.argv[1], session_timeout=60) for _ in range(2))
    await client.start()
    await writer.start()
    await writer.create("/config", "v0")
    cache = client.recipes.TreeCache("/config")
    await cache.start()
    values = []
    client.recipes.DataWatcher().add_callback("/config", lambda value: values.append(value))
    await gen.sleep(3)
    for count, value in enumerate(["v1", "v2", "v3"], 1):
        await writer.set_data("/config", value, force=True)
        while len(values) < count:
            await gen.sleep(0.1)
        await gen.sleep(3)
        stored = await client.get_data("/config")
        print(f"zoonado 0.9.2: znode: {stored};",
              f"callback has received: {', '.join(values)}; TreeCache: {cache.value}")

ioloop.IOLoop.current().run_sync(main)
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
KazooClient(f"127.0.0.1:{port}", timeout=60).start(300)
subprocess.run(["python/bin/python", "finding.py", f"127.0.0.1:{port}"], env={"PYTHONPATH": "old"}, check=True)
PYTHON
) || { cat log; exit 1; }
expected='zoonado 0.9.2: znode: v1; callback has received: v0; TreeCache: v0
zoonado 0.9.2: znode: v2; callback has received: v0, v1; TreeCache: v1
zoonado 0.9.2: znode: v3; callback has received: v0, v1, v2; TreeCache: v2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
