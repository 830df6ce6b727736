#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): after `delquota -n` has removed the only limit of a znode, `setquota` on its child is
# still refused, because the parent "has a quota". `delquota` without an option does allow it.
#
# With an option, `delquota` sets that limit to -1 and keeps the quota's znodes, even if no limit is left. `setquota` only
# checks whether those znodes exist. Observed on 2026-12-28:
#
#     zookeeper 3.8.0: setquota -n 5 /app: exit status 0
#     zookeeper 3.8.0: delquota -n /app: exit status 0
#     zookeeper 3.8.0: setquota -n 5 /app/child: exit status 1, /app/child has a parent /app which has a quota
#     zookeeper 3.8.0: delquota /app: exit status 0
#     zookeeper 3.8.0: setquota -n 5 /app/child: exit status 0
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
client.ensure_path("/app/child")
for command in ["setquota -n 5 /app", "delquota -n /app", "setquota -n 5 /app/child", "delquota /app", "setquota -n 5 /app/child"]:
    result = shell(command)
    print(f"zookeeper 3.8.0: {command}: exit status {result.returncode}", *result.stderr.splitlines(), sep=", ")
PYTHON
) || { cat log; exit 1; }
expected='zookeeper 3.8.0: setquota -n 5 /app: exit status 0
zookeeper 3.8.0: delquota -n /app: exit status 0
zookeeper 3.8.0: setquota -n 5 /app/child: exit status 1, /app/child has a parent /app which has a quota
zookeeper 3.8.0: delquota /app: exit status 0
zookeeper 3.8.0: setquota -n 5 /app/child: exit status 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
