#!/usr/bin/env bash
# zktraffic 0.2.0 with Kazoo 2.11.0 (PyPI) on ZooKeeper 3.8.0 (Debian): the protocol analyzer decodes the first request
# after the handshake as a second handshake, and reports a reconnect that never happened. An identical request that is
# sent next is decoded correctly.
#
# A handshake has its protocol version where other requests have their xid. The analyzer accepts 0 and 1 as versions,
# and Kazoo gives its first request the xid 1. Some bytes of the path then become the session ID. The script records the
# packets in the client and passes them to the decoder, so it needs no packet capture. Observed on 2026-12-30:
#
#     handshake: ConnectRequest
#     first exists: ReConnectRequest, with the session ID bytes "vices/bi"
#     second exists: ExistsRequest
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    zktraffic==0.2.0 kazoo==2.11.0 six==1.17.0 twitter.common.log==0.3.11 twitter.common.lang==0.3.11 \
    twitter.common.options==0.3.11 twitter.common.dirutil==0.3.11
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from kazoo.client import KazooClient
from zktraffic.base.client_message import ClientMessage

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
zk = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
zk.start(300)
client = KazooClient(f"127.0.0.1:{port}", timeout=60)
packets, write = [], client._connection._write
client._connection._write = lambda packet, timeout: (packets.append(bytes(packet)), write(packet, timeout))
client.start(300)
for _ in range(2):
    client.exists("/services/billing/instances")
messages = [ClientMessage.from_payload(packet, "127.0.0.1:1", f"127.0.0.1:{port}") for packet in packets]
handshake, first, second = (message for message in messages if not message.is_ping)
print(f"handshake: {handshake.name}")
print(f'first exists: {first.name}, with the session ID bytes "{first.session.to_bytes(8, "big").decode()}"')
print(f"second exists: {second.name}")
PYTHON
) || { cat log; exit 1; }
expected='handshake: ConnectRequest
first exists: ReConnectRequest, with the session ID bytes "vices/bi"
second exists: ExistsRequest'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
