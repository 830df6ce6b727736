#!/usr/bin/env bash
# zk_watcher 0.4.0 with nd_service_registry 1.1.0 and Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the port of a
# service is changed twice, with a SIGHUP after each change, the daemon advertises both the second and the third port.
# The first reload replaces the registration correctly.
#
# A reload stops the service's watcher thread but leaves it in the list of watchers. The next reload finds that stopped
# thread first, so the running one is never stopped and keeps its ephemeral znode. Observed on 2026-12-31:
#
#     configured port 8001: registered localhost:8001
#     configured port 8002: registered localhost:8002
#     configured port 8003: registered localhost:8002 localhost:8003
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0 \
    zk_watcher==0.4.0 nd_service_registry==1.1.0 six==1.17.0 future==1.0.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, signal, socket, subprocess, sys, time
from kazoo.client import KazooClient

def wait_until(condition):
    while not condition():
        time.sleep(0.1)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
client.start(300)

daemon = None
for service_port in 8001, 8002, 8003:
    with open("watcher.cfg", "w") as file:
        file.write("[web]\ncmd: true\nrefresh: 1\nzookeeper_path: /web\nservice_hostname: localhost\n")
        file.write(f"service_port: {service_port}\n")
    if daemon:
        daemon.send_signal(signal.SIGHUP)
    else:
        command = [sys.executable, "-m", "zk_watcher.zk_watcher", "-c", "watcher.cfg", "-s", f"127.0.0.1:{port}"]
        daemon = subprocess.Popen(command, stdout=2)
        atexit.register(daemon.kill)
    wait_until(lambda: daemon.poll() is not None or client.exists(f"/web/localhost:{service_port}"))
    time.sleep(5)
    print(f"configured port {service_port}: registered", *sorted(client.get_children("/web")))
PYTHON
) || { cat log; exit 1; }
expected='configured port 8001: registered localhost:8001
configured port 8002: registered localhost:8002
configured port 8003: registered localhost:8002 localhost:8003'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
