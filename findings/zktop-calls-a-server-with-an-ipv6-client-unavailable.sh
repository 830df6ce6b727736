#!/usr/bin/env bash
# zktop 1.0.0 (PyPI) on ZooKeeper 3.8.0 (Debian) with Java 17: zktop shows a healthy server as unavailable if the server
# lists a client with an IPv6 address. zktop's parser for the client list is written to accept both kinds of address.
#
# The server puts an IPv6 address in brackets in the output of `stat`. The parser does not expect them, and any parse
# error marks the whole server as unavailable. The script uses the class that fills a row of the display. zktop only
# connects over IPv4 and each server listens on one loopback address, so a relay passes on the reply unchanged. The
# relay is the client that the server lists. Observed on 2026-12-30:
#
#     the server is standalone and lists the client /127.0.0.1: zktop shows standalone
#     the server is standalone and lists the client /[0:0:0:0:0:0:0:1]: zktop shows Unavailable
#
# Needs Debian 12, IPv6 on loopback, python3 with pip, and java 17. Fails if the behaviour changes.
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages zktop==1.0.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, re, socket, subprocess, threading, time, zktop

def stat(host, port):
    try:
        with socket.create_connection((host, port), 60) as connection:
            connection.sendall(b"stat")
            return connection.makefile("rb").read()
    except OSError:
        return b""

def relay(listener, host, port, replies):
    with listener.accept()[0] as connection:
        assert connection.makefile("rb").readline() == b"stat\n"
        replies.append(stat(host, port))
        connection.sendall(replies[0])

for host, family in [("127.0.0.1", socket.AF_INET), ("::1", socket.AF_INET6)]:
    with socket.create_server((host, 0), family=family) as probe:
        port = probe.getsockname()[1]
    with open("zoo.cfg", "w") as file:
        file.write(f"dataDir={family.name}\nclientPortAddress={host}\nclientPort={port}\n")
        file.write("admin.enableServer=false\n4lw.commands.whitelist=stat\n")
    server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
    atexit.register(subprocess.Popen(server, stdout=2).kill)
    while b"Mode:" not in stat(host, port):
        time.sleep(0.2)
    replies = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, args=(listener, host, port, replies), daemon=True).start()
        shown = zktop.ZKServer("127.0.0.1:%d" % listener.getsockname()[1], 0).mode
    client, mode = re.search(r"Clients:\n (\S+):\d+\[.*Mode: (\w+)", replies[0].decode(), re.DOTALL).groups()
    print(f"the server is {mode} and lists the client {client}: zktop shows {shown}")
PYTHON
) || { cat log; exit 1; }
expected='the server is standalone and lists the client /127.0.0.1: zktop shows standalone
the server is standalone and lists the client /[0:0:0:0:0:0:0:1]: zktop shows Unavailable'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
