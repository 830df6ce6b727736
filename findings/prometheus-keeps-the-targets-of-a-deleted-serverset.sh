#!/usr/bin/env bash
# Prometheus 2.42.0 on ZooKeeper 3.8.0 (both Debian): if a serverset's znode is deleted while the session of Prometheus
# is expired, its former members remain scrape targets. Service discovery is expected to follow the registry, and it
# does remove the members if the parent znode remains, or if it is deleted while Prometheus is connected.
#
# After an expiry, Prometheus reads each configured path again every 10 seconds until it succeeds. It treats a missing
# path as a failed read and restores the previous members. This script lets the session expire by pausing Prometheus,
# and waits for three rounds of failed reads. Observed on 2026-12-29:
#
#     at the start: deleted-during-expiry deleted-while-connected emptied-during-expiry
#     after a deletion while connected: deleted-during-expiry emptied-during-expiry
#     after the expiry and three retries: deleted-during-expiry
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 prometheus=2.42.0+ds-5+deb12u1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    kazoo==2.11.0
export PYTHONPATH=packages
seen=$(timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, http.client, json, signal, socket, subprocess, time
from kazoo.client import KazooClient

def is_serving():
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(b"srvr")
            return b"Mode:" in connection.makefile("rb").read()
    except OSError:
        return False

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
    file.write("tickTime=1000\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
client = KazooClient(f"127.0.0.1:{port}", timeout=20)
client.start(300)
with socket.create_server(("127.0.0.1", 0)) as probe:
    web = probe.getsockname()[1]

# One job for each case. Every member points at Prometheus itself.
jobs = ["deleted-while-connected", "deleted-during-expiry", "emptied-during-expiry"]
member = {"serviceEndpoint": {"host": "127.0.0.1", "port": web}, "additionalEndpoints": {}, "status": "ALIVE"}
for job in jobs:
    client.create(f"/{job}/member_", json.dumps(member).encode(), sequence=True, makepath=True)
with open("prometheus.yml", "w") as file:
    json.dump({"scrape_configs": [
        {"job_name": job, "serverset_sd_configs": [{"servers": [f"127.0.0.1:{port}"], "paths": [f"/{job}"]}]}
        for job in jobs
    ]}, file)
prometheus = subprocess.Popen(["debian/usr/bin/prometheus", "--config.file=prometheus.yml",
                               "--storage.tsdb.path=tsdb", f"--web.listen-address=127.0.0.1:{web}"], stdout=2)
atexit.register(prometheus.kill)

def targets():
    connection = http.client.HTTPConnection("127.0.0.1", web, timeout=60)
    connection.request("GET", "/api/v1/targets")
    return sorted(target["scrapePool"] for target in json.load(connection.getresponse())["data"]["activeTargets"])

def wait_for_targets(count):
    while True:
        with contextlib.suppress(OSError, ValueError):
            if len(found := targets()) == count:
                return found
        time.sleep(1)

def failed_reads():
    with open("log") as file:
        return file.read().count("path /deleted-during-expiry does not exist")

print("at the start:", *wait_for_targets(3))
client.delete("/deleted-while-connected", recursive=True)
print("after a deletion while connected:", *wait_for_targets(2))
prometheus.send_signal(signal.SIGSTOP)
time.sleep(20)  # The session timeout is 10 seconds.
client.delete("/deleted-during-expiry", recursive=True)
client.delete("/emptied-during-expiry/member_0000000000")
prometheus.send_signal(signal.SIGCONT)
while failed_reads() < 3:
    time.sleep(1)
print("after the expiry and three retries:", *targets())
PYTHON
) || { cat log; exit 1; }
expected='at the start: deleted-during-expiry deleted-while-connected emptied-during-expiry
after a deletion while connected: deleted-during-expiry emptied-during-expiry
after the expiry and three retries: deleted-during-expiry'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
