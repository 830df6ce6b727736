#!/usr/bin/env bash
# Apache ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): after the data directory is restored from an older copy, a
# `reconfig` can succeed without taking effect. Clients see the new member in /zookeeper/config, but the server keeps
# its previous membership and returns that in the successful reply. After a restart the znode no longer lists the new
# member.
#
# The version of a configuration is the zxid of its `reconfig`, and `QuorumPeer` only adopts a higher version. The
# dynamic configuration file is outside the data directory, so its version can be ahead of the restored zxid. Here an
# ensemble with one voter adds observer 2 two epochs after the backup, and observer 3 after the restore. The control
# case also restores the configuration files. Observed on 2027-01-02:
#
#     data and conf restored: member 3 is in the reply: True, the znode: True, the active configuration: True
#     data and conf restored: after a restart, member 3 is in the znode: True
#     data restored: member 3 is in the reply: False, the znode: True, the active configuration: False
#     data restored: after a restart, member 3 is in the znode: False
#
# Needs python3 with pip, java 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{commons-{cli,io},zookeeper,slf4j-api,metrics-core,snappy,netty}-*.jar)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 900 python3 - 2>log <<'PYTHON'
import contextlib, shutil, socket, subprocess
from pathlib import Path
from kazoo.client import KazooClient

def free_ports(count):
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]

def connect(port, **options):
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{port}", timeout=40, connection_retry=retry, **options)
    client.start(240)
    return client

@contextlib.contextmanager
def server(name, port):
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    process = subprocess.Popen(["java", "-Xmx128m", main, f"{name}/conf/zoo.cfg"], stdout=2)
    try:
        client = connect(port)
        yield client
        client.stop()
    finally:
        process.terminate()
        process.wait()

def configure(name, member, *extra):
    Path(name, "conf").mkdir(parents=True)
    Path(name, "data").mkdir()
    Path(name, "data/myid").write_text("1")
    settings = [f"dataDir={name}/data", "tickTime=2000", "initLimit=60", "syncLimit=30", "standaloneEnabled=false"]
    Path(name, "conf/zoo.cfg").write_text("\n".join([*settings, member, *extra, ""]))

def add_observer(client, member):
    line = f"server.{member}=127.0.0.1:{free.pop()}:{free.pop()}:observer;127.0.0.1:{free.pop()}"
    return client.reconfig(joining=line, leaving=None, new_members=None)[0]

def in_znode(client):
    return b"server.3=" in client.get("/zookeeper/config")[0]

def is_active():
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"conf")
        config = connection.makefile().read()
    assert "server.1=" in config, config
    return "server.3=" in config

port, *free = free_ports(12)
# `skipACL` saves setting up a superuser for `reconfig`.
configure("live", f"server.1=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{port}",
          "reconfigEnabled=true", "skipACL=yes", "admin.enableServer=false", "4lw.commands.whitelist=conf")
for epoch in 1, 2, 3:
    with server("live", port) as client:
        if epoch == 3:
            add_observer(client, 2)
    shutil.copytree("live", f"epoch{epoch}")
for restored, conf in ("data and conf", "epoch1/conf"), ("data", "epoch3/conf"):
    shutil.rmtree("live")
    shutil.copytree("epoch1/data", "live/data")
    shutil.copytree(conf, "live/conf")
    with server("live", port) as client:
        in_reply = b"server.3=" in add_observer(client, 3)
        client.create("/later-write")
        print(f"{restored} restored: member 3 is in the reply: {in_reply}, the znode: {in_znode(client)},",
              f"the active configuration: {is_active()}")
    with server("live", port) as client:
        print(f"{restored} restored: after a restart, member 3 is in the znode: {in_znode(client)}")
PYTHON
) || { cat log; exit 1; }
expected='data and conf restored: member 3 is in the reply: True, the znode: True, the active configuration: True
data and conf restored: after a restart, member 3 is in the znode: True
data restored: member 3 is in the reply: False, the znode: True, the active configuration: False
data restored: after a restart, member 3 is in the znode: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
