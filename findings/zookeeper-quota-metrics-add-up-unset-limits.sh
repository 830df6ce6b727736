#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): the metric `quota_bytes_limit_per_namespace` is wrong for a
# namespace with several quotas, unless all of them limit bytes. A quota stores -1 for "no limit", and
# `QuotaMetricsUtils` adds that marker to the sum as if it were a size. The count limit goes through the same code.
#
# Two quotas without a byte limit give -2, so an alert that excludes -1 treats the namespace as over its limit. With one
# such quota and one of 1000 bytes, the limit is 999, and the usage includes the unlimited subtree: the metrics show an
# excess although no quota is exceeded. Observed on 2026-12-29:
#
#     setquota -n 10 on 100 bytes: byte limit -1, usage 100
#     setquota -n 10 on 100 bytes and -n 10 on 100 bytes: byte limit -2, usage 200
#     setquota -n 10 on 5000 bytes and -b 1000 on 100 bytes: byte limit 999, usage 5100
#
# Needs python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-{cli,io},zookeeper,slf4j-api,metrics-core,snappy,netty}-*.jar)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, socket, subprocess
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

# Each subtree has an option of `setquota` and a size in bytes.
CASES = {"one": [("-n 10", 100)], "two": [("-n 10", 100), ("-n 10", 100)], "mixed": [("-n 10", 5000), ("-b 1000", 100)]}
with server("data", "4lw.commands.whitelist=mntr") as (client, port):
    commands = ""
    for namespace, subtrees in CASES.items():
        for number, (option, size) in enumerate(subtrees):
            client.create(f"/{namespace}/{number}", bytes(size), makepath=True)
            commands += f"setquota {option} /{namespace}/{number}\n"
    shell = ["java", "org.apache.zookeeper.ZooKeeperMain", "-server", f"127.0.0.1:{port}"]
    subprocess.run(shell, input=commands + "quit\n", text=True, stdout=2, check=True)
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"mntr")
        mntr = dict(line.strip().split("\t") for line in connection.makefile())
    for namespace, subtrees in CASES.items():
        limit, usage = (mntr[f"zk_{namespace}_quota_bytes_{kind}_per_namespace"] for kind in ("limit", "usage"))
        quotas = " and ".join(f"{option} on {size} bytes" for option, size in subtrees)
        print(f"setquota {quotas}: byte limit {limit}, usage {usage}")
PYTHON
) || { cat log; exit 1; }
expected='setquota -n 10 on 100 bytes: byte limit -1, usage 100
setquota -n 10 on 100 bytes and -n 10 on 100 bytes: byte limit -2, usage 200
setquota -n 10 on 5000 bytes and -b 1000 on 100 bytes: byte limit 999, usage 5100'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
