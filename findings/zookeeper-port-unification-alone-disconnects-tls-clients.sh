#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): with `client.portUnification=true` and no `secureClientPort`, the client port serves
# plaintext clients but disconnects TLS clients that present a certificate, which it requires by default. The
# Administrator's Guide says that this setting makes the client port accept TLS, and names neither a secure port nor an
# authentication provider as a requirement.
#
# `NettyServerCnxnFactory` sets the property for the X.509 authentication provider, but only after the main class has
# initialized `ProviderRegistry`, so the provider is never loaded. An unused secure port, or `authProvider.x509`, sets
# the property earlier, and the same client works. The source of 3.9.5 has the same order. Observed on 2026-12-29:
#
#     portUnification alone: TLS client is disconnected; the log reports a missing provider: True
#     portUnification with secureClientPort: TLS client is served; the log reports a missing provider: False
#     portUnification with authProvider.x509: TLS client is served; the log reports a missing provider: False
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
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-simple metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper netty-{buffer,codec,common,handler,resolver,transport{,-native-{epoll,unix-common}}})
export CLASSPATH
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
    -keyout key.pem -out certificate.pem 2>log
cat key.pem certificate.pem >identity.pem
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import contextlib, socket, ssl, subprocess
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
    process = subprocess.Popen(["java", "-Xmx128m", main, "zoo.cfg"], stderr=open("server.log", "w"))
    try:
        client = KazooClient(f"127.0.0.1:{port}", timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
        client.start(300)
        yield client, port
        client.stop()
    finally:
        process.kill()
        process.wait()

def ask_over_tls(port):
    context = ssl.create_default_context(cafile="certificate.pem")
    context.load_cert_chain("identity.pem")
    try:
        connection = socket.create_connection(("127.0.0.1", port), 120)
        with context.wrap_socket(connection, server_hostname="127.0.0.1") as tls:
            tls.sendall(b"srvr")
            return "served" if tls.recv(4096).startswith(b"Zookeeper version") else "disconnected"
    except (ConnectionError, ssl.SSLError):
        return "disconnected"

COMMON = """serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
client.portUnification=true
ssl.keyStore.location=identity.pem
ssl.trustStore.location=certificate.pem
"""
for name, extra in {
    "alone": "",
    "with secureClientPort": f"secureClientPortAddress=127.0.0.1\nsecureClientPort={free_port()}",
    "with authProvider.x509": "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
}.items():
    with server("data", COMMON + extra) as (plaintext_client, port):
        outcome = ask_over_tls(port)
        plaintext_client.exists("/")
    with open("server.log") as file:
        missing = "Auth provider not found" in file.read()
    print(f"portUnification {name}: TLS client is {outcome}; the log reports a missing provider: {missing}")
PYTHON
) || { cat log; exit 1; }
expected='portUnification alone: TLS client is disconnected; the log reports a missing provider: True
portUnification with secureClientPort: TLS client is served; the log reports a missing provider: False
portUnification with authProvider.x509: TLS client is served; the log reports a missing provider: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
