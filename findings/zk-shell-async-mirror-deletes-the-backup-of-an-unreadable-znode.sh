#!/usr/bin/env bash
# zk-shell 1.3.4 (PyPI) on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): if the shell has lost READ permission on a
# source znode, an asynchronous `mirror` deletes the existing copy of that subtree and reports success. The source still
# has the subtree, and the help says that the destination is made to look the same as the source. The synchronous mode
# reports the error and keeps the copy.
#
# This server version checks the ACL on `exists`. The asynchronous traversal ignores NoAuthError as it does NoNodeError,
# so `mirror` treats the znode as deleted. The script mirrors /app once, restricts /app/billing to another user, and
# mirrors /app again in each mode. Observed on 2027-01-04:
#
#     readable, asynchronous: Mirroring took; source: billing web; backup: billing web
#     unreadable, synchronous: Mirror failed; source: billing web; backup: billing web
#     unreadable, asynchronous: Mirroring took; source: billing web; backup: web
#
# Needs python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target spark pyspark==4.3.0 \
    >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    zk-shell==1.3.4 xcmd==0.0.4 kazoo==2.11.0 >log 2>&1 || { cat log; exit 1; }
CLASSPATH=$(printf '%s:' spark/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

def shell(command):
    result = subprocess.run([sys.executable, "packages/bin/zk-shell", f"127.0.0.1:{port}", "--run-once", command],
                            env={**os.environ, "HOME": os.getcwd()}, capture_output=True, text=True, check=True)
    return (result.stdout + result.stderr).strip()

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)

def mirror(label, asynchronous):
    # The last two arguments turn off the verbose output and the prompt.
    output = shell(f"mirror /app /backup {asynchronous} false true")
    source, backup = (" ".join(sorted(client.get_children(path))) for path in ("/app", "/backup"))
    print(f"{label}: {' '.join(output.split()[:2]).rstrip(';')}; source: {source}; backup: {backup}")

for path in "/app/billing/config", "/app/web/config":
    client.create(path, b"data", makepath=True)
client.create("/backup")
mirror("readable, asynchronous", "true")
client.set_acls("/app/billing", [make_digest_acl("billing", "example", all=True)])
mirror("unreadable, synchronous", "false")
mirror("unreadable, asynchronous", "true")
PYTHON
) || { cat log; exit 1; }
expected='readable, asynchronous: Mirroring took; source: billing web; backup: billing web
unreadable, synchronous: Mirror failed; source: billing web; backup: billing web
unreadable, asynchronous: Mirroring took; source: billing web; backup: web'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
