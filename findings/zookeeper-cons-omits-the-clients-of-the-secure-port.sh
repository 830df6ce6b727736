#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): `cons` and `stat` on the plaintext port omit the clients of `secureClientPort`,
# although the connection count in the same `stat` reply includes them. The Administrator's Guide says that `cons` lists
# all clients that are connected to the server. An operator who looks for the owner of a session does not find it if it
# uses TLS.
#
# Both commands list only the connections of the factory that accepted the command. The source of 3.9.5 is the same.
# Here one session uses each port, and the connection that sends `stat` is the third. Observed on 2026-12-29:
#
#     cons lists the plaintext session: True; the TLS session: False
#     stat lists 2 clients and counts 3 connections
#
# Needs Debian 12, python3 with pip, openssl, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libnetty-java=1:4.1.48-7+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper netty-{buffer,codec,common,handler,resolver,transport{,-native-{epoll,unix-common}}})
export CLASSPATH
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
    -keyout key.pem -out certificate.pem 2>log
cat key.pem certificate.pem >identity.pem
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, re, socket, subprocess
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
    port, secure_port = first.getsockname()[1], second.getsockname()[1]
address = f"127.0.0.1:{port}"
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
    file.write(f"""secureClientPortAddress=127.0.0.1
secureClientPort={secure_port}
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.location=identity.pem
ssl.trustStore.location=certificate.pem
4lw.commands.whitelist=cons,stat
""")
main = "org.apache.zookeeper.server.ZooKeeperServerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stdout=2).kill)
client = KazooClient(address, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
client.start(300)

def ask(word):
    with socket.create_connection(("127.0.0.1", port), 120) as connection:
        connection.sendall(word.encode())
        return connection.makefile().read()

secure = KazooClient(f"127.0.0.1:{secure_port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1},
                     use_ssl=True, ca="certificate.pem", certfile="certificate.pem", keyfile="key.pem")
secure.start(300)
secure.exists("/")
stat, cons = ask("stat"), ask("cons")
print(f"cons lists the plaintext session: {hex(client.client_id[0]) in cons};",
      f"the TLS session: {hex(secure.client_id[0]) in cons}")
count = re.search(r"Connections: (\d+)", stat)[1]
print(f"stat lists {stat.count('queued=')} clients and counts {count} connections")
secure.stop()
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='cons lists the plaintext session: True; the TLS session: False
stat lists 2 clients and counts 3 connections'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
