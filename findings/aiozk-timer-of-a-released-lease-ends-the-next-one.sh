#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a Lease object obtains a short lease, releases it early and then
# obtains a lease for an hour, the second lease ends when the first would have expired. The holder is not notified, and
# another client can obtain the lease. No connection or session is lost.
#
# `release` does not cancel the expiry timer, which later deletes the znode of the new lease. Observed on 2026-12-28:
#
#     aiozk 0.32.0: a obtains the lease for 10 s: True
#     aiozk 0.32.0: a releases it and obtains it for an hour: True
#     aiozk 0.32.0: b obtains it immediately afterwards: False
#     aiozk 0.32.0: b obtains it within a minute: True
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

HOUR = timedelta(hours=1)

async def connect():
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await client.start()
    return client

async def main():
    name = "aiozk " + version("aiozk")
    first, second = await connect(), await connect()
    await first.create("/lease")
    a, b = first.recipes.Lease("/lease", limit=1), second.recipes.Lease("/lease", limit=1)
    print(f"{name}: a obtains the lease for 10 s: {await a.obtain(timedelta(seconds=10))}")
    await a.release()
    print(f"{name}: a releases it and obtains it for an hour: {await a.obtain(HOUR)}")
    print(f"{name}: b obtains it immediately afterwards: {await b.obtain(HOUR)}")
    deadline = time.monotonic() + 60
    while await second.get_children("/lease") and time.monotonic() < deadline:
        await asyncio.sleep(0.5)
    print(f"{name}: b obtains it within a minute: {await b.obtain(HOUR)}")
    for client in first, second:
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
expected='aiozk 0.32.0: a obtains the lease for 10 s: True
aiozk 0.32.0: a releases it and obtains it for an hour: True
aiozk 0.32.0: b obtains it immediately afterwards: False
aiozk 0.32.0: b obtains it within a minute: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
