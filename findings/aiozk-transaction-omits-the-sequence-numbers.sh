#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): after a transaction has created sequential znodes, `Result.created`
# contains the requested prefix, which is not a znode, instead of their paths. The attribute is documented as holding
# the results of the creates, and `ZKClient.create` does return the full path. The caller cannot learn its sequence
# numbers from the result.
#
# `commit` takes each path from the request and discards the path in the server's reply. Because `created` is a set, two
# creates with the same prefix are also reported as one. Observed on 2027-01-04:
#
#     client.create returns /single/job-0000000000; exists: True
#     transaction creates job-0000000000 job-0000000001
#     transaction reports 1 created: /batch/job-; exists: False
#
# Needs Debian 12, python3 (3.11) with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 >log 2>&1 || { cat log; exit 1; }
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    aiozk==0.32.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, socket, subprocess, time
from aiozk import ZKClient, exc

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n"
               "4lw.commands.whitelist=srvr\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))

def is_serving():
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            connection.sendall(b"srvr")
            return b"Mode:" in connection.makefile("rb").read()
    except OSError:
        return False

while not is_serving():
    time.sleep(0.5)

async def connect():
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=60)
    await client.start()
    return client

async def main():
    client = await connect()
    await client.create("/single")
    await client.create("/batch")
    path = await client.create("/single/job-", sequential=True)
    print(f"client.create returns {path}; exists: {await client.exists(path)}")

    transaction = client.begin_transaction()
    transaction.create("/batch/job-", data=b"first", sequential=True)
    transaction.create("/batch/job-", data=b"second", sequential=True)
    result = await transaction.commit()
    print("transaction creates", *sorted(await client.get_children("/batch")))
    for path in sorted(result.created):
        print(f"transaction reports {len(result.created)} created: {path}; exists: {await client.exists(path)}")
    await client.close()

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='client.create returns /single/job-0000000000; exists: True
transaction creates job-0000000000 job-0000000001
transaction reports 1 created: /batch/job-; exists: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
