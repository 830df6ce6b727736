#!/usr/bin/env bash
# aiozk 0.32.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if the server's side closes the connection in the ordinary way, the
# client does not reconnect until a whole session timeout has passed since the last reply. By then the server is due to
# expire the session. After a TCP reset, the client reconnects at once.
#
# At the end of the stream, the read loop returns without changing the session's state. The client notices only when a
# ping, sent after a third of the timeout, has had no reply for the other two thirds. In this script, a proxy ends the
# connection when it receives a request, and the server stays available. Observed on 2026-12-28:
#
#     aiozk 0.32.0: session timeout 40 s, connection ended by reset: reconnects after less than 20 s
#     aiozk 0.32.0: session timeout 40 s, connection ended by close: reconnects after 39 s or more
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages aiozk==0.32.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, socket, struct, subprocess, time
from importlib.metadata import version
from aiozk import ZKClient

def report(line):
    print(f"aiozk {version('aiozk')}: {line}")

# Forwards connections to the server. If `failures` has an entry, the next request ends its connection in that way.
async def start_proxy(failures):
    async def forward_replies(reader, writer):
        while data := await reader.read(65536):
            writer.write(data)
        writer.close()

    async def serve(reader, writer):
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
        replies = asyncio.create_task(forward_replies(server_reader, writer))
        while (data := await reader.read(65536)) and not failures:
            server_writer.write(data)
        if data and failures.pop() == "reset":
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        replies.cancel()
        writer.close()
        server_writer.close()

    proxy = await asyncio.start_server(serve, "127.0.0.1", 0)
    return proxy.sockets[0].getsockname()[1]

async def connect(port, timeout):
    client = ZKClient(f"127.0.0.1:{port}", session_timeout=timeout)
    await client.start()
    return client

async def main():
    failures = []
    proxy_port = await start_proxy(failures)
    for failure in "reset", "close":
        client = await connect(proxy_port, 40)
        connection = client.session.conn
        started = time.monotonic()
        await client.get_children("/")
        failures.append(failure)
        request = asyncio.create_task(client.get_children("/"))
        while client.session.conn is connection:
            await asyncio.sleep(0.1)
        seconds = time.monotonic() - started
        delay = "less than 20 s" if seconds < 20 else "39 s or more" if seconds >= 39 else f"{seconds:.0f} s"
        report(f"session timeout 40 s, connection ended by {failure}: reconnects after {delay}")
        if failure == "reset":
            await request
            await client.close()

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
command = ["java", "-Xmx256m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(command, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='aiozk 0.32.0: session timeout 40 s, connection ended by reset: reconnects after less than 20 s
aiozk 0.32.0: session timeout 40 s, connection ended by close: reconnects after 39 s or more'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
