#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): the shell's `deleteall` and `setAcl -R` exit with 0 when the server has refused their
# writes. `delete` and `setAcl` exit with 1 for the same refusal, so a script that relies on the exit status only misses
# the failures of the recursive commands.
#
# Both commands print a message instead of raising the error. In this script, the znodes are read-only, and the server
# correctly refuses every change. Observed on 2026-12-28:
#
#     zookeeper 3.8.0: delete /app/config: exit status 1, unchanged True
#     zookeeper 3.8.0: deleteall /app: exit status 0, unchanged True
#     zookeeper 3.8.0: setAcl /app world:anyone:rw: exit status 1, unchanged True
#     zookeeper 3.8.0: setAcl -R /app world:anyone:rw: exit status 0, unchanged True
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
from kazoo.security import make_acl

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
paths = ["/app", "/app/config"]
client.ensure_path("/app/config")
for path in paths:
    client.set_acls(path, [make_acl("world", "anyone", read=True)])
before = [client.exists(path) for path in paths]
for command in ["delete /app/config", "deleteall /app", "setAcl /app world:anyone:rw", "setAcl -R /app world:anyone:rw"]:
    status = shell(command).returncode
    print(f"zookeeper 3.8.0: {command}: exit status {status}, unchanged {before == [client.exists(path) for path in paths]}")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.8.0: delete /app/config: exit status 1, unchanged True
zookeeper 3.8.0: deleteall /app: exit status 0, unchanged True
zookeeper 3.8.0: setAcl /app world:anyone:rw: exit status 1, unchanged True
zookeeper 3.8.0: setAcl -R /app world:anyone:rw: exit status 0, unchanged True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
