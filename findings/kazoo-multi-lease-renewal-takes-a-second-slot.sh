#!/usr/bin/env bash
# Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a host that renews a MultiNonBlockingLease can end up with two of the
# slots, so another host is refused although fewer than `count` hosts hold a lease. Kazoo documents that reusing the
# identifier renews the lease.
#
# Each attempt takes the first slot that is available, without looking for a slot that the host already holds. In this
# script, there are two slots. Host a takes one for 10 minutes and host b takes one for 60. After 20 minutes on the
# recipe's injected clock, b renews and c applies. Observed on 2026-12-28:
#
#     kazoo 2.11.0: minute 0, host a: obtained True, slots ['a']
#     kazoo 2.11.0: minute 0, host b: obtained True, slots ['a', 'b']
#     kazoo 2.11.0: minute 20, host b: obtained True, slots ['b', 'b']
#     kazoo 2.11.0: minute 20, host c: obtained False, slots ['b', 'b']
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, datetime, json, socket, subprocess
from kazoo.client import KazooClient
from kazoo.version import __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for minute, host, duration in [(0, "a", 10), (0, "b", 60), (20, "b", 60), (20, "c", 60)]:
    now = datetime.datetime(2026, 1, 1, 0, minute)
    lease = client.MultiNonBlockingLease(2, "/job", datetime.timedelta(minutes=duration), host, utcnow=lambda: now)
    slots = [json.loads(client.get(f"/job/{slot}/lease_holder")[0])["holder"] for slot in sorted(client.get_children("/job"))]
    print(f"kazoo {__version__}: minute {minute}, host {host}: obtained {bool(lease)}, slots {slots}")
PYTHON
) || { cat log; exit 1; }
expected="kazoo 2.11.0: minute 0, host a: obtained True, slots ['a']
kazoo 2.11.0: minute 0, host b: obtained True, slots ['a', 'b']
kazoo 2.11.0: minute 20, host b: obtained True, slots ['b', 'b']
kazoo 2.11.0: minute 20, host c: obtained False, slots ['b', 'b']"
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
