#!/usr/bin/env bash
# Kombu 5.7.0 (PyPI), Celery's messaging library, on ZooKeeper 3.8.0 (Debian): declaring a queue raises NoNodeError if
# the broker is given as a list of failover URLs with a virtual host. Each URL works alone, and so does a list without
# virtual hosts. The transport documents `zookeeper://SERVER:PORT/VHOST`, and Kombu accepts several URLs separated by
# semicolons.
#
# The transport leaves the virtual host in each address when it joins them, and Kazoo takes everything from the first
# slash as a chroot. The chroot therefore contains the other servers' addresses, and does not exist. Here both URLs name
# one server. Observed on 2026-12-29:
#
#     kombu 5.7.0: 127.0.0.1:PORT/app: sent
#     kombu 5.7.0: localhost:PORT/app: sent
#     kombu 5.7.0: 127.0.0.1:PORT;localhost:PORT: sent
#     kombu 5.7.0: 127.0.0.1:PORT/app;localhost:PORT/app: NoNodeError, with the chroot /app:2181,localhost:PORT/app:2181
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages kombu==5.7.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kombu import Connection, __version__

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
first, second = f"zookeeper://127.0.0.1:{port}", f"zookeeper://localhost:{port}"
for url in [f"{first}/app", f"{second}/app", f"{first};{second}", f"{first}/app;{second}/app"]:
    with Connection(url) as connection:
        try:
            connection.SimpleQueue("tasks").put("hello")
            result = "sent"
        except NoNodeError:
            result = f"NoNodeError, with the chroot {connection.default_channel.client.chroot}"
    print(f"kombu {__version__}: {url}: {result}".replace(str(port), "PORT").replace("zookeeper://", ""))
PYTHON
) || { cat log; exit 1; }
expected='kombu 5.7.0: 127.0.0.1:PORT/app: sent
kombu 5.7.0: localhost:PORT/app: sent
kombu 5.7.0: 127.0.0.1:PORT;localhost:PORT: sent
kombu 5.7.0: 127.0.0.1:PORT/app;localhost:PORT/app: NoNodeError, with the chroot /app:2181,localhost:PORT/app:2181'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
