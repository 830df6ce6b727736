#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): after one `addWatch -m PERSISTENT` in the shell, `addWatch` without `-m` no longer
# sets a recursive watch. The usage text says that the default is PERSISTENT_RECURSIVE. The shell prints no warning, so
# an operator sees no events for the descendants and concludes that they do not change.
#
# The shell reuses one `AddWatchCommand` object, whose `parse` assigns the mode only if the option is present. The
# source of 3.9.5 is the same. Here the shell watches /before and /after without `-m`, and then changes a child of each.
# Observed on 2026-12-29:
#
#     events: NodeDataChanged /before/child, NodeDataChanged /other
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libcommons-cli-java=1.5.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper commons-cli)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, re, socket, subprocess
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
for path in "/before/child", "/after/child", "/other":
    client.ensure_path(path)
# The callback of `sync` runs after all earlier events have been printed.
commands = """addWatch /before
addWatch -m PERSISTENT /other
addWatch /after
set /before/child new
set /after/child new
set /other new
sync /
"""
shell = ["java", "org.apache.zookeeper.ZooKeeperMain", "-server", address]
output = subprocess.run(shell, input=commands, stdout=subprocess.PIPE, text=True, check=True).stdout
assert client.get("/after/child")[0] == b"new"
print("events:", ", ".join(" ".join(event) for event in re.findall(r"type:(Node\w+) path:(\S+)", output)))
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='events: NodeDataChanged /before/child, NodeDataChanged /other'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
