#!/usr/bin/env bash
# zk-shell 1.3.4 (PyPI) on ZooKeeper 3.8.0 (Debian): a recursive `cp` from a JSON backup fails with KeyError if the name
# of another znode in the backup starts with the name of the subtree, as /data/app-old does for /data/app. The backup was
# written by `cp` itself.
#
# The JSON reader selects descendants by string prefix, without requiring a slash. It takes /data/app-old for a child
# named `old`, and then reads /data/app/old. Observed on 2026-12-28:
#
#     zk-shell 1.3.4: restoring /data/web: exit status 0, last line starts with Copying took
#     zk-shell 1.3.4: restoring /data/app: exit status 1, last line starts with KeyError: 'content'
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages zk-shell==1.3.4 xcmd==0.0.4 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys
from kazoo.client import KazooClient

def shell(command):
    result = subprocess.run([sys.executable, "packages/bin/zk-shell", f"127.0.0.1:{port}", "--run-once", command],
                            env={**os.environ, "HOME": os.getcwd()}, capture_output=True, text=True)
    return result.returncode, (result.stdout + result.stderr).strip()

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for path in ["/data/web/config", "/data/app/config", "/data/app-old/config"]:
    client.create(path, b"data", makepath=True)
shell("cp /data json://backup.json/data true true")
client.delete("/data", recursive=True)
for path in ["/data/web", "/data/app"]:
    status, output = shell(f"cp json://backup.json{path} {path} true true")
    print(f"zk-shell 1.3.4: restoring {path}: exit status {status}, last line starts with", *output.splitlines()[-1].split()[:2])
PYTHON
) || { cat log; exit 1; }
expected="zk-shell 1.3.4: restoring /data/web: exit status 0, last line starts with Copying took
zk-shell 1.3.4: restoring /data/app: exit status 1, last line starts with KeyError: 'content'"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
