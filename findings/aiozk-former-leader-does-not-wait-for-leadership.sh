#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a LeaderElection candidate wins, resigns and volunteers again,
# `wait_for_leadership` returns at once although another candidate is the leader. Both then run the code that follows
# that call. No connection or session is lost.
#
# `resign` does not reset the future that the first election completed. Observed on 2026-12-28:
#
#     aiozk 0.32.0: a volunteers: wait_for_leadership returns, has_leadership is True
#     aiozk 0.32.0: b volunteers while a leads: wait_for_leadership times out, has_leadership is False
#     aiozk 0.32.0: b after a has resigned: wait_for_leadership returns, has_leadership is True
#     aiozk 0.32.0: a volunteers while b leads: wait_for_leadership returns, has_leadership is False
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

async def candidate():
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await client.start()
    return client.recipes.LeaderElection("/election")

async def wait(who, election, timeout):
    try:
        await election.wait_for_leadership(timeout)
        outcome = "returns"
    except exc.TimeoutError:
        outcome = "times out"
    print(f"aiozk {version('aiozk')}: {who}: wait_for_leadership {outcome}, has_leadership is {election.has_leadership}")

async def main():
    a, b = await candidate(), await candidate()
    await a.volunteer()
    await wait("a volunteers", a, 60)
    await b.volunteer()
    await wait("b volunteers while a leads", b, 3)
    await a.resign()
    await wait("b after a has resigned", b, 60)
    await a.volunteer()
    await wait("a volunteers while b leads", a, 3)
    assert b.has_leadership
    for election in a, b:
        await election.resign()
        await election.client.close()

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
expected='aiozk 0.32.0: a volunteers: wait_for_leadership returns, has_leadership is True
aiozk 0.32.0: b volunteers while a leads: wait_for_leadership times out, has_leadership is False
aiozk 0.32.0: b after a has resigned: wait_for_leadership returns, has_leadership is True
aiozk 0.32.0: a volunteers while b leads: wait_for_leadership returns, has_leadership is False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
