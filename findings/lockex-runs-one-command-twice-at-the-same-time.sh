#!/usr/bin/env bash
# lockex 0.3 with Kazoo 2.2.1 (PyPI) on Python 3.6 and ZooKeeper 3.8.0 (Debian): two invocations with the same command
# do not exclude each other. The README says that the lock is derived from the command, shows this as the way to run one
# instance of a server, and asks for Python 2.7 or later.
#
# The name of the lock is Python's `hash` of the command, which differs between processes since Python 3.3. The control
# case passes `--lockid`. In both cases the second invocation starts while the command of the first one runs. Observed
# on 2026-12-30:
#
#     with --lockid: commands that run at the same time: 1; locks: 1
#     without --lockid: commands that run at the same time: 2; locks: 2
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
    lockex==0.3 kazoo==2.2.1 click==6.2 python-gflags==3.1.2 psutil==5.9.8 \
    six==1.16.0 >log 2>&1 || { cat log; exit 1; }
unset PYTHONHASHSEED
export LC_ALL=C.UTF-8 # Click refuses to run in an ASCII locale.
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, sys, time
from kazoo.client import KazooClient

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
for name, options in [("with", ["--lockid", "job"]), ("without", [])]:
    os.mkdir(name)
    command = "touch {0}/$$; while [ -d {0} ]; do sleep 0.2; done".format(name)
    lockex = [sys.executable, "-m", "lockex.execute", "--zkhosts", address, "--lockpath", name, "--no-blocking"]
    first = subprocess.Popen(lockex + options + ["--", command], stdout=2)
    while not os.listdir(name):
        assert first.poll() is None
        time.sleep(0.2)
    second = subprocess.Popen(lockex + options + ["--", command], stdout=2)
    while second.poll() is None and len(os.listdir(name)) < 2:
        time.sleep(0.2)
    assert second.poll() in (None, 0)
    print("%s --lockid: commands that run at the same time: %d; locks: %d"
          % (name, len(os.listdir(name)), len(zk.get_children(name))))
    os.rename(name, name + "-done")
    first.wait()
    second.wait()
zk.stop()
PYTHON
) || { cat log; exit 1; }
expected='with --lockid: commands that run at the same time: 1; locks: 1
without --lockid: commands that run at the same time: 2; locks: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
