#!/usr/bin/env bash
# zk-grpc 0.1.0 with grpcio 1.48.2 and Kazoo 2.8.0 (PyPI) on ZooKeeper 3.8.0 (Debian): the two examples of the README do
# not work together if the .proto file has a `package` statement. `wrap_stub` raises NoServerAvailable for a server that
# is running and registered.
#
# `register_grpc_server` uses the full name of the service for the znode. `wrap_stub` uses the name of the stub class,
# which does not include the package. Observed on 2026-12-30:
#
#     without a package: registered as Cart; the call returns pong
#     package shop: registered as shop.Cart; wrap_stub raises NoServerAvailable
#
# Needs Debian 12 on amd64, micromamba, and java 17. Fails if the behaviour changes.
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
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=3.6.15 pip >log 2>&1 ||
    { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    zk-grpc==0.1.0 kazoo==2.8.0 six==1.16.0 grpcio==1.48.2 grpcio-tools==1.48.2 \
    protobuf==3.19.6 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, importlib, socket, subprocess, time
from concurrent.futures import ThreadPoolExecutor
import grpc
from grpc_tools import protoc
from kazoo.client import KazooClient
from zk_grpc import ZKGrpc, ZKRegister
from zk_grpc.definition import NoServerAvailable

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
start_server()
zk = KazooClient(address, timeout=60)
zk.start(300)
for name, case, statement in [("plain", "without a package", ""), ("packaged", "package shop", "package shop;")]:
    with open(name + ".proto", "w") as file:
        file.write('syntax = "proto3"; %s message Text { string text = 1; }' % statement)
        file.write("service Cart { rpc Ping(Text) returns (Text); }")
    assert protoc.main(["protoc", "-I.", "--python_out=.", "--grpc_python_out=.", name + ".proto"]) == 0
    importlib.invalidate_caches()
    messages, services = [importlib.import_module(name + suffix) for suffix in ["_pb2", "_pb2_grpc"]]

    class Cart(services.CartServicer):
        def Ping(self, request, context):
            return messages.Text(text="pong")

    server = grpc.server(ThreadPoolExecutor(1))
    services.add_CartServicer_to_server(Cart(), server)
    grpc_port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    ZKRegister(zk, zk_root_path="/" + name).register_grpc_server(server, "127.0.0.1", grpc_port)
    registered, = zk.get_children("/" + name)
    discovery = ZKGrpc(zk, zk_root_path="/" + name, channel_factory_kwargs={"options": [("grpc.enable_http_proxy", 0)]})
    try:
        result = "the call returns " + discovery.wrap_stub(services.CartStub).Ping(messages.Text()).text
    except NoServerAvailable:
        result = "wrap_stub raises NoServerAvailable"
    print("%s: registered as %s; %s" % (case, registered, result))
    server.stop(0).wait()
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='without a package: registered as Cart; the call returns pong
package shop: registered as shop.Cart; wrap_stub raises NoServerAvailable'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
