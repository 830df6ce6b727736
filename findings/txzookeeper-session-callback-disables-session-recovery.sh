#!/usr/bin/env bash
# txzookeeper 0.9.8 with the C binding oiozookeeper 3.5.6 (PyPI) on ZooKeeper 3.8.0 (Debian): an idle ManagedClient no
# longer restores its ephemeral znodes after a session expiry if the application has called `set_session_callback`, for
# example to log events. The client is documented to restore them automatically, and neither method nor class mentions
# this exception.
#
# The client uses the same single callback for its own recovery, so the application's callback replaces it. The next
# request of the application starts the recovery. The script stops two processes until their sessions have expired.
# Observed on 2026-12-30:
#
#     registered at the start: with-callback, without-callback
#     registered 20 s after the other client has recovered: without-callback
#     registered after a request: with-callback, without-callback
#
# Needs Debian 12 on amd64, gcc, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libzookeeper-mt2=3.8.0-11+deb12u2 \
    libzookeeper-mt-dev=3.8.0-11+deb12u2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=2.7.15 pip >log 2>&1 ||
    { cat log; exit 1; }
export LD_LIBRARY_PATH="$folder/debian/usr/lib/x86_64-linux-gnu"
# The binding uses version macros that the C client no longer defines.
export CFLAGS="-DTHREADED -DZOO_MAJOR_VERSION=3 -DZOO_MINOR_VERSION=8 -DZOO_PATCH_VERSION=0"
CFLAGS+=" -I$folder/debian/usr/include/zookeeper -L$LD_LIBRARY_PATH"
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    oiozookeeper==3.5.6 txzookeeper==0.9.8 Twisted==15.5.0 zope.interface==5.5.2 >log 2>&1 || { cat log; exit 1; }
touch packages/zope/__init__.py # Python 2 has no implicit namespace packages.
cat >member.py <<'PYTHON'
import sys, zookeeper
from twisted.internet import defer, task, threads
from txzookeeper.managed import ManagedClient

@defer.inlineCallbacks
def main(reactor, address, name):
    client = yield ManagedClient(address, 20000).connect(timeout=300)
    if name == "with-callback":
        client.set_session_callback(lambda client, event: sys.stderr.write("%r\n" % (event,)))
    yield client.create("/members/" + name, flags=zookeeper.EPHEMERAL)
    while (yield threads.deferToThread(sys.stdin.readline)):
        yield client.exists("/")

task.react(main, sys.argv[1:])
PYTHON
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, signal, socket, subprocess, sys, time, zookeeper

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

def wait_for(count):
    while len(zookeeper.get_children(observer, "/members")) < count:
        time.sleep(0.2)

def report(when):
    print("registered %s: %s" % (when, ", ".join(sorted(zookeeper.get_children(observer, "/members")))))

observer = zookeeper.init(address, None, 60000)
while zookeeper.state(observer) != zookeeper.CONNECTED_STATE:
    time.sleep(0.2)
zookeeper.create(observer, "/members", "", [{"scheme": "world", "id": "anyone", "perms": zookeeper.PERM_ALL}])
members = [subprocess.Popen([sys.executable, "member.py", address, name], stdin=subprocess.PIPE, stdout=2)
           for name in ["with-callback", "without-callback"]]
for member in members:
    atexit.register(member.kill)
wait_for(2)
report("at the start")
time.sleep(3)  # Lets the members receive their replies.
for member in members:
    member.send_signal(signal.SIGSTOP)
while zookeeper.get_children(observer, "/members"):
    time.sleep(0.2)
for member in members:
    member.send_signal(signal.SIGCONT)
wait_for(1)
time.sleep(20)
report("20 s after the other client has recovered")
members[0].stdin.write("\n")
wait_for(2)
report("after a request")
zookeeper.close(observer)
PYTHON
) || { cat log; exit 1; }
expected='registered at the start: with-callback, without-callback
registered 20 s after the other client has recovered: without-callback
registered after a request: with-callback, without-callback'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
