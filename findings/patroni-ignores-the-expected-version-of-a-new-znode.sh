#!/usr/bin/env bash
# Patroni 4.1.5 (PyPI) on ZooKeeper 3.8.0 (Debian): `patronictl edit-config` overwrites a concurrent change without an
# error if the configuration has not been changed since it was created. The command is documented to fail on a
# concurrent modification, and does so from the second version on.
#
# A new znode has version 0, which the ZooKeeper back end treats as "no version" and replaces with -1. The conditional
# writes of the `failover` and `sync` keys go through the same function. Here a second operator sets `ttl` while the
# first is at the confirmation prompt for `loop_wait`. Observed on 2026-12-29:
#
#     patroni 4.1.5: edit of version 0: Configuration changed
#     patroni 4.1.5: the other operator set ttl to 40; stored: 30
#     patroni 4.1.5: edit of version 2: Error: Config modification aborted due to concurrent changes
#     patroni 4.1.5: the other operator set ttl to 50; stored: 50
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages patroni==4.1.5 psycopg2-binary==2.9.13 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, socket, subprocess, sys
from kazoo.client import KazooClient
from patroni.dcs.zookeeper import ZooKeeper
from patroni.postgresql.mpp import get_mpp
from patroni.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
with open("patroni.yml", "w") as file:
    json.dump({"scope": "demo", "zookeeper": {"hosts": [f"127.0.0.1:{port}"]}}, file)
dcs = ZooKeeper({"scope": "demo", "name": "a", "hosts": f"127.0.0.1:{port}", "ttl": 30, "retry_timeout": 30}, get_mpp({}))
assert dcs.set_config_value('{"ttl":30,"loop_wait":10}')
edit = [sys.executable, "packages/bin/patronictl", "-c", "patroni.yml", "edit-config", "--quiet", "--set"]
for ttl, loop_wait in [(40, 5), (50, 7)]:
    version = observer.exists("/service/demo/config").version
    first = subprocess.Popen([*edit, f"loop_wait={loop_wait}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    prompt = b"Apply these changes? [y/N]:"
    assert first.stdout.read(len(prompt)) == prompt
    subprocess.run([*edit, f"ttl={ttl}", "--force"], check=True, stdout=2)
    answer = first.communicate(b"y\n")[0].decode().splitlines()[-1].strip()
    stored = dcs.get_cluster().config.data["ttl"]
    print(f"patroni {__version__}: edit of version {version}: {answer}")
    print(f"patroni {__version__}: the other operator set ttl to {ttl}; stored: {stored}")
PYTHON
) || { cat log; exit 1; }
expected='patroni 4.1.5: edit of version 0: Configuration changed
patroni 4.1.5: the other operator set ttl to 40; stored: 30
patroni 4.1.5: edit of version 2: Error: Config modification aborted due to concurrent changes
patroni 4.1.5: the other operator set ttl to 50; stored: 50'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
