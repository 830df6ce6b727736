#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): the shell's `delete path version` deletes the znode even if the version is wrong. The
# shell prints that this form is deprecated, which suggests that it still works. `set path data version` also ignores the
# version, without any message.
#
# Both commands only read the version from the -v option. A script that was written for the positional form loses its
# protection against concurrent changes. In this script, the znode has version 1 before each command. Observed on
# 2026-12-28:
#
#     zookeeper 3.8.0: delete -v 0 /a: exit status 1, deprecation notice False, data old
#     zookeeper 3.8.0: delete /b 0: exit status 0, deprecation notice True, deleted
#     zookeeper 3.8.0: set -v 0 /c new: exit status 1, deprecation notice False, data old
#     zookeeper 3.8.0: set /d new 0: exit status 0, deprecation notice False, data new
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 libcommons-cli-java=1.5.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper commons-cli)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient

def shell(command):
    return subprocess.run(["java", "-Xmx128m", "org.apache.zookeeper.ZooKeeperMain", "-server", f"127.0.0.1:{port}", *command.split()],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for path, command in [("/a", "delete -v 0 /a"), ("/b", "delete /b 0"), ("/c", "set -v 0 /c new"), ("/d", "set /d new 0")]:
    client.create(path)
    client.set(path, b"old")
    result = shell(command)
    state = "data " + client.get(path)[0].decode() if client.exists(path) else "deleted"
    print(f"zookeeper 3.8.0: {command}: exit status {result.returncode}, deprecation notice {'deprecated' in result.stderr}, {state}")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.8.0: delete -v 0 /a: exit status 1, deprecation notice False, data old
zookeeper 3.8.0: delete /b 0: exit status 0, deprecation notice True, deleted
zookeeper 3.8.0: set -v 0 /c new: exit status 1, deprecation notice False, data old
zookeeper 3.8.0: set /d new 0: exit status 0, deprecation notice False, data new'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
