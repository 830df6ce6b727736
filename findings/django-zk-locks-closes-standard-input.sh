#!/usr/bin/env bash
# django-zk-locks 0.0.1 (PyPI) on ZooKeeper 3.8.0 (Debian): leaving a `with lock(...)` block normally closes
# `sys.stdin`. A management command that takes the lock for each line of its input fails after the first line. The
# README offers the lock for management commands, and mentions no effect on their input.
#
# The package calls the `exit` builtin when Kazoo reports the state LOST, which Kazoo also reports for the `stop` that
# follows every release. That builtin closes `sys.stdin` and then raises SystemExit. The listener runs in Kazoo's
# connection thread, so the program continues. Observed on 2026-12-29:
#
#     django-zk-locks 0.0.1: locks disabled: 3 of 3 lines
#     django-zk-locks 0.0.1: locks enabled: 1 of 3 lines, then ValueError: I/O operation on closed file.
#
# Needs Debian 12, python3 (3.11) with pip, and java 17. Fails if the behaviour changes.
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
    django-zk-locks==0.0.1 kazoo==2.11.0 django==5.2 asgiref==3.8.1 sqlparse==0.5.3
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, sys
from importlib.metadata import version
from kazoo.client import KazooClient

PROGRAM = """
import sys
from django.conf import settings
from zookeeper_locks import lock

hosts, enabled = sys.argv[1], sys.argv[2] == "enabled"
settings.configure(ZOOKEEPER_LOCKS_HOSTS=hosts, ZOOKEEPER_LOCKS_ENABLED=enabled, ZOOKEEPER_LOCKS_STATUS_FILE=None)
handled = 0
try:
    for line in sys.stdin:
        with lock("import"):
            handled += 1
except ValueError as error:
    print(f"{handled} of 3 lines, then ValueError: {error}")
else:
    print(f"{handled} of 3 lines")
"""

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
KazooClient(f"127.0.0.1:{port}", timeout=60).start(300)
for mode in "disabled", "enabled":
    command = [sys.executable, "-c", PROGRAM, f"127.0.0.1:{port}", mode]
    output = subprocess.check_output(command, input="a\nb\nc\n", text=True)
    print(f"django-zk-locks {version('django-zk-locks')}: locks {mode}: {output.strip()}")
PYTHON
) || { cat log; exit 1; }
expected='django-zk-locks 0.0.1: locks disabled: 3 of 3 lines
django-zk-locks 0.0.1: locks enabled: 1 of 3 lines, then ValueError: I/O operation on closed file.'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
