#!/usr/bin/env bash
# Zoonado 0.9.2 (PyPI) with Python 3.6 (conda-forge) on ZooKeeper 3.8.0 (Debian): an Allocator keeps its items when
# another member joins, while the new member takes a share of the same items. The recipe is meant to give each item to
# exactly one member, and asserts that for every allocation that it computes.
#
# The method that should reallocate after a membership change is a generator without the coroutine decorator, so its
# body never runs. Zoonado's watchers deliver each change one event late. To rule that out as the cause, this script
# repeats the write of the items, and causes one more child event after the join. Observed on 2026-12-29:
#
#     zoonado 0.9.2: a knows the members a and has 4 of 4 items
#     zoonado 0.9.2: a knows the members a, b and has 4 of 4 items
#     zoonado 0.9.2: b knows the members a, b and has 2 of 4 items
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

async def join(name):
    client = Zoonado(sys.argv[1], session_timeout=60)
    await client.start()
    allocator = client.recipes.Allocator("/work", name)
    await allocator.start()
    await gen.sleep(3)
    while not allocator.allocation:
        await client.get_data("/work")
        await allocator.update([1, 2, 3, 4])
        await gen.sleep(3)
    return allocator

def report(allocator):
    print(f"zoonado 0.9.2: {allocator.name} knows the members {', '.join(sorted(allocator.party.members))}",
          f"and has {len(allocator.allocation)} of {len(allocator.full_set)} items")

async def main():
    first = await join("a")
    report(first)
    second = await join("b")
    await second.client.create("/work/members/extra", ephemeral=True)
    while "b" not in first.party.members:
        await gen.sleep(0.1)
    await gen.sleep(3)
    report(first)
    report(second)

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
expected='zoonado 0.9.2: a knows the members a and has 4 of 4 items
zoonado 0.9.2: a knows the members a, b and has 4 of 4 items
zoonado 0.9.2: b knows the members a, b and has 2 of 4 items'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
