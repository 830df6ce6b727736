#!/usr/bin/env bash
# twitter.common.zookeeper 0.3.11 with Kazoo 2.2.1 (PyPI) on ZooKeeper 3.8.0 (Debian): the `expire_callback` of
# `ServerSet.join` is documented to run if the membership ends for any reason. It does not run for a deleted member if
# the member's data was written before, for example to change its status. The service is not notified that it must join
# again.
#
# The library sets one `exists` watch on the member's znode. A data change consumes that watch, and the library ignores
# the event without setting another watch. Observed on 2026-12-30:
#
#     member deleted: expire_callback runs: True
#     member updated, then deleted: expire_callback runs: False
#
# Needs Debian 12, micromamba, and java 17. Fails if the behaviour changes.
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
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 pip >log 2>&1 || { cat log; exit 1; }
# The Thrift definitions are not available in version 0.3.11. The script only uses the JSON format.
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps \
    twitter.common.{zookeeper,concurrent,lang,exceptions,quantity,decorators}==0.3.11 \
    twitter.common.service-thrift==0.3.9 kazoo==2.2.1 thrift==0.13.0 futures==3.3.0 six==1.17.0 >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, socket, subprocess, threading
from kazoo.client import KazooClient
from twitter.common.zookeeper.serverset import Endpoint, ServerSet

def connect():
    client = KazooClient("127.0.0.1:%d" % port, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(300)
    return client

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
service, operator = connect(), connect()
members = ServerSet(service, "/web")
for update in [False, True]:
    expired = threading.Event()
    member = members.join(Endpoint("web1", 80), expire_callback=expired.set)
    service.sync("/web")  # The library's watch is set before this request completes.
    path = "/web/member_%010d" % member.id
    if update:
        operator.set(path, operator.get(path)[0].replace("ALIVE", "WARNING"))
    operator.delete(path)
    assert service.exists(path) is None
    print("member %s: expire_callback runs: %s" % ("updated, then deleted" if update else "deleted", expired.wait(10)))
service.stop()
operator.stop()
PYTHON
) || { cat log; exit 1; }
expected='member deleted: expire_callback runs: True
member updated, then deleted: expire_callback runs: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
