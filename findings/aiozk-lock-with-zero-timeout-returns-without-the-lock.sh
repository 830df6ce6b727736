#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `Lock.acquire(timeout=0)` returns None while another client holds the
# lock, exactly as a successful call does. With a positive timeout it raises TimeoutError. Code that uses a zero timeout
# to try the lock therefore enters its critical section without the lock.
#
# `acquire` checks the deadline before its first attempt, and returns normally if the deadline has passed. Observed on
# 2026-12-28:
#
#     aiozk 0.32.0: a: acquire(timeout=60) returns None; contenders: 1
#     aiozk 0.32.0: b: acquire(timeout=5) raises TimeoutError; contenders: 1
#     aiozk 0.32.0: b: acquire(timeout=0) returns None; contenders: 1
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
from importlib.metadata import version
from aiozk import ZKClient, exc

def report(line):
    print(f"aiozk {version('aiozk')}: {line}")

async def connect(**options):
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60, **options)
    await client.start()
    return client

async def main():
    clients = {"a": await connect(), "b": await connect()}
    for name, timeout in ("a", 60), ("b", 5), ("b", 0):
        try:
            outcome = f"returns {await clients[name].recipes.Lock('/lock').acquire(timeout=timeout)}"
        except exc.TimeoutError:
            outcome = "raises TimeoutError"
        contenders = len(await clients["a"].get_children("/lock"))
        report(f"{name}: acquire(timeout={timeout}) {outcome}; contenders: {contenders}")
    for client in clients.values():
        await client.close()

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
command = ["java", "-Xmx256m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(command, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='aiozk 0.32.0: a: acquire(timeout=60) returns None; contenders: 1
aiozk 0.32.0: b: acquire(timeout=5) raises TimeoutError; contenders: 1
aiozk 0.32.0: b: acquire(timeout=0) returns None; contenders: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
