#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): with `snapshot.compression.method=gz`, a purge counts incomplete snapshots towards
# the number to retain, and can delete the only complete snapshot. Without compression it skips incomplete snapshots.
# The Javadoc of `FileSnap.findNValidSnapshots`, which selects the files to retain, says that it checks the end of each
# file.
#
# For a compressed file, `SnapStream.isValidSnapshot` checks only the magic number at the start. The server writes
# periodic snapshots under their final names, so a full disk or a power failure leaves such files. The script simulates
# three interrupted writes by keeping the first half of the three newest snapshots. The source of 3.9.5 has the same
# check. Observed on 2026-12-29:
#
#     uncompressed: after the purge, complete snapshots: 1, incomplete snapshots: 3
#     gz: after the purge, complete snapshots: 0, incomplete snapshots: 3
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-simple metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, glob, os, socket, subprocess
from kazoo.client import KazooClient

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

@contextlib.contextmanager
def server(data, settings):
    port = free_port()
    with open("zoo.cfg", "w") as file:
        file.write(f"dataDir={data}\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
        file.write(f"admin.enableServer=false\n{settings}\n")
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    process = subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2)
    try:
        client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
        client.start(300)
        yield client, port
        client.stop()
    finally:
        process.kill()
        process.wait()

for name, method in ("uncompressed", ""), ("gz", "gz"):
    # The server writes a snapshot at each startup.
    for run in range(4):
        with server(name, f"snapshot.compression.method={method}") as (client, port):
            client.create(f"/order{run}", os.urandom(10000))
    complete, *newer = sorted(glob.glob(f"{name}/version-2/snapshot.*"), key=lambda path: int(path.split(".")[1], 16))
    for path in newer:
        os.truncate(path, os.path.getsize(path) // 2)
    subprocess.run(["java", "org.apache.zookeeper.server.PurgeTxnLog", name, "-n", "3"], stdout=2, check=True)
    print(f"{name}: after the purge, complete snapshots: {int(os.path.exists(complete))},",
          f"incomplete snapshots: {sum(map(os.path.exists, newer))}")
PYTHON
) || { cat log; exit 1; }
expected='uncompressed: after the purge, complete snapshots: 1, incomplete snapshots: 3
gz: after the purge, complete snapshots: 0, incomplete snapshots: 3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
