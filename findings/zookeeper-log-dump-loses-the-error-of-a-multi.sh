#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): TxnLogToolkit prints the same text for a `multi` that failed with NONODE (-101) and
# for one that failed with NODEEXISTS (-110). For a single operation it prints the error code. Its dump mode is the
# documented way to read a transaction log, but it cannot show why a `multi` failed.
#
# The tool does not deserialize the operations of a `multi`. It decodes their binary records as UTF-8, which turns each
# byte of these error codes into the replacement character. The source of 3.9.5 is the same. Observed on 2026-12-29:
#
#     create, parent missing: error -101
#     create, znode exists: error -110
#     multi, parent missing: multi error:\ufffd\ufffd\ufffd\ufffd
#     multi, znode exists: multi error:\ufffd\ufffd\ufffd\ufffd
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
client.create("/exists")
cases = {"parent missing": "/missing/child", "znode exists": "/exists"}
for path in cases.values():
    client.create_async(path).wait()
for path in cases.values():
    transaction = client.transaction()
    transaction.create(path)
    transaction.commit()
tool = ["java", "-Dfile.encoding=UTF-8", "org.apache.zookeeper.server.persistence.TxnLogToolkit"]
dump = subprocess.check_output([*tool, "data/version-2/log.1"], encoding="utf-8")
names = [f"{operation}, {case}" for operation in ("create", "multi") for case in cases]
for name, entry in zip(names, re.findall(r"zxid 0x[3-6] (.*)", dump)):
    print(f"{name}: {entry.encode('unicode_escape').decode()}")
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='create, parent missing: error -101
create, znode exists: error -110
multi, parent missing: multi error:\ufffd\ufffd\ufffd\ufffd
multi, znode exists: multi error:\ufffd\ufffd\ufffd\ufffd'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
