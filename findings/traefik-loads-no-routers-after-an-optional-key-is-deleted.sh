#!/usr/bin/env bash
# Traefik 3.7.1 (conda-forge) on ZooKeeper 3.8.0 (Debian): an operator sets the optional key
# `responseForwarding/flushInterval` of one service and later deletes it. A Traefik that starts afterwards loads no
# routers from ZooKeeper, not even the router of another service. Deleting a key is expected to restore the
# configuration from before it was set.
#
# Unlike a flat key-value store, ZooKeeper keeps the parent of a deleted key. Traefik reads that childless znode as a
# key with an empty value, cannot decode it, and rejects the whole configuration. Each case starts a new Traefik
# process. The first and the last are controls. Observed on 2026-12-31:
#
#     key set: routers: blog, shop
#     key deleted: routers: none
#       error: responseForwarding cannot be a standalone element (type *dynamic.ResponseForwarding)
#     empty parent deleted: routers: blog, shop
#
# Needs Debian 12 on amd64, micromamba, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge traefik=3.7.1 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, http.client, json, socket, subprocess, time
from kazoo.client import KazooClient

def run_traefik(case):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    command = ["env/bin/traefik", "--global.checknewversion=false", "--global.sendanonymoususage=false",
               "--api.insecure", f"--entrypoints.traefik.address={address}", "--entrypoints.web.address=127.0.0.1:0",
               f"--providers.zookeeper.endpoints=127.0.0.1:{port}", "--log.format=json"]
    with open("traefik.log", "w") as file:
        process = subprocess.Popen(command, stdout=file)
    atexit.register(process.kill)
    routers = None
    for _ in range(60):
        time.sleep(0.5)
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(address, timeout=10)) as api:
            api.request("GET", "/api/http/routers")
            response = api.getresponse()
            if response.status == 200:
                routers = [row["name"].split("@")[0] for row in json.load(response) if row["provider"] == "zookeeper"]
        if routers:
            break
    assert routers is not None and process.poll() is None
    process.kill()
    process.wait()
    print(f"{case}: routers:", ", ".join(sorted(routers)) or "none")
    with open("traefik.log") as file:
        for error in sorted({json.loads(line)["error"] for line in file if '"error":' in line}):
            print("  error:", error)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)
for name in "blog", "shop":
    for key, value in {f"routers/{name}/rule": f"Path(`/{name}`)", f"routers/{name}/service": name,
                       f"services/{name}/loadBalancer/servers/0/url": "http://127.0.0.1:8001"}.items():
        client.create(f"/traefik/http/{key}", value.encode(), makepath=True)
parent = "/traefik/http/services/blog/loadBalancer/responseForwarding"
client.create(f"{parent}/flushInterval", b"1s", makepath=True)
run_traefik("key set")
client.delete(f"{parent}/flushInterval")
run_traefik("key deleted")
client.delete(parent)
run_traefik("empty parent deleted")
PYTHON
) || { cat log; exit 1; }
expected='key set: routers: blog, shop
key deleted: routers: none
  error: responseForwarding cannot be a standalone element (type *dynamic.ResponseForwarding)
empty parent deleted: routers: blog, shop'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
