#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): `create(container=True)` makes a persistent znode, which the server
# never deletes, although aiozk documents that it makes a container. The server also counts a digest mismatch, its
# warning of corrupt data, for that create.
#
# aiozk sends the container flag in a `create2` request instead of a `createContainer` request. The server accepts it
# and computes the digest of a container, but logs and applies an ordinary create. For comparison, this script sends the
# same record with the opcode of `createContainer`. It gives each znode a child, deletes the children, and waits until
# the server deletes one of the two. Observed on 2026-12-28:
#
#     aiozk 0.32.0: digest mismatches after a createContainer request: 0
#     aiozk 0.32.0: digest mismatches after create(container=True): 1
#     aiozk 0.32.0: the znode of the createContainer request exists: False
#     aiozk 0.32.0: the znode of create(container=True) exists: True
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
from aiozk import ZKClient, protocol

def report(line):
    print(f"aiozk {version('aiozk')}: {line}")

async def connect(**options):
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60, **options)
    await client.start()
    return client

class CreateContainerRequest(protocol.Create2Request):
    opcode = 19

def digest_mismatches():
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"mntr")
        return next(line.split()[1] for line in connection.makefile() if line.startswith("zk_digest_mismatches_count"))

async def main():
    client = await connect()
    protocol.response_xref[CreateContainerRequest.opcode] = protocol.Create2Response
    request = CreateContainerRequest(path="/control", data=None, acl=client.default_acl)
    request.set_flags(container=True)
    await client.send(request)
    report(f"digest mismatches after a createContainer request: {digest_mismatches()}")
    await client.create("/container", container=True)
    report(f"digest mismatches after create(container=True): {digest_mismatches()}")
    for path in "/container", "/control":
        await client.delete(await client.create(path + "/child"))
    while await client.exists("/container") and await client.exists("/control"):
        await asyncio.sleep(0.5)
    await asyncio.sleep(5)
    report(f"the znode of the createContainer request exists: {await client.exists('/control')}")
    report(f"the znode of create(container=True) exists: {await client.exists('/container')}")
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
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n4lw.commands.whitelist=mntr\n")
command = ["java", "-Xmx256m", "-Dznode.container.checkIntervalMs=500", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(command, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='aiozk 0.32.0: digest mismatches after a createContainer request: 0
aiozk 0.32.0: digest mismatches after create(container=True): 1
aiozk 0.32.0: the znode of the createContainer request exists: False
aiozk 0.32.0: the znode of create(container=True) exists: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
