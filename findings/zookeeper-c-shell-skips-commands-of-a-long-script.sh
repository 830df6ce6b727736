#!/usr/bin/env bash
# `cli_mt`, the C shell of Apache ZooKeeper 3.8.0 (Debian): if its standard input delivers more than 4095 bytes at once,
# the command that crosses that boundary is skipped. There is no error message, and the exit status is 0. A script that
# creates a few hundred znodes silently omits some of them.
#
# After it has run the complete lines in its buffer, `main` in cli.c resets the buffer's offset to 0, so the next read
# overwrites the start of the incomplete line. The rest of that line is no known command, and is ignored. The source of
# 3.9.5 is the same. Each line here has 17 bytes, and the input stays open until the last command has taken effect.
# Observed on 2026-12-29:
#
#     200 commands: exit status 0, missing znodes: []
#     600 commands: exit status 0, missing znodes: [240, 481]
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 \
    zookeeper-bin=3.8.0-11+deb12u2 libzookeeper-mt2=3.8.0-11+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
library=$(dirname debian/usr/lib/*/libzookeeper_mt.so.2)
export LD_LIBRARY_PATH=$library
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
address = f"127.0.0.1:{port}"
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(address, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
client.start(300)
for parent, count in ("/few", 200), ("/all", 600):
    client.create(parent)
    script = "".join(f"create {parent}/{number:04}\n" for number in range(count))
    # Filling the pipe before the shell starts makes the size of each read reproducible.
    reader, writer = os.pipe()
    os.write(writer, script.encode())
    shell = subprocess.Popen(["debian/usr/lib/zookeeper/bin/cli_mt", "-h", address], stdin=reader)
    while not client.exists(f"{parent}/{count - 1:04}"):
        time.sleep(0.2)
    os.close(writer)
    missing = sorted(set(range(count)) - set(map(int, client.get_children(parent))))
    print(f"{count} commands: exit status {shell.wait()}, missing znodes: {missing}")
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='200 commands: exit status 0, missing znodes: []
600 commands: exit status 0, missing znodes: [240, 481]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
