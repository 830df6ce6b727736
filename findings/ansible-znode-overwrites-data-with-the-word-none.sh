#!/usr/bin/env bash
# Ansible 12.3.0 (PyPI; community.general 11.4.2) on ZooKeeper 3.8.0 (Debian): a `znode` task with `state: present` and
# no `value` replaces the data of an existing znode with the four bytes `None`. The value is optional, so such a task is
# expected only to ensure that the znode exists.
#
# The task is not idempotent with a value either. The module compares a string with the stored bytes, so every run
# reports a change and writes the znode again, which raises its version and fires its watches. Observed on 2026-12-29:
#
#     ansible 12.3.0: state=present value=blue: changed: True; data: blue; version: 0
#     ansible 12.3.0: state=present value=blue: changed: True; data: blue; version: 1
#     ansible 12.3.0: state=present: changed: True; data: None; version: 2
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages ansible==12.3.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, os, socket, subprocess, sys
from importlib.metadata import version
from kazoo.client import KazooClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
environment = os.environ | {"PYTHONPATH": os.path.abspath("packages"), "ANSIBLE_HOME": os.path.abspath("home"), "LC_ALL": "C.UTF-8"}
environment["ANSIBLE_REMOTE_TMP"] = os.path.abspath("remote")
for options in ["state=present value=blue", "state=present value=blue", "state=present"]:
    command = [sys.executable, "-m", "ansible", "adhoc", "localhost", "-m", "community.general.znode"]
    output = subprocess.check_output([*command, "-a", f"hosts=127.0.0.1:{port} name=/colour {options}"], env=environment, text=True)
    changed = json.loads(output.partition("=>")[2])["changed"]
    data, stat = observer.get("/colour")
    print(f"ansible {version('ansible')}: {options}: changed: {changed}; data: {data.decode()}; version: {stat.version}")
PYTHON
) || { cat log; exit 1; }
expected='ansible 12.3.0: state=present value=blue: changed: True; data: blue; version: 0
ansible 12.3.0: state=present value=blue: changed: True; data: blue; version: 1
ansible 12.3.0: state=present: changed: True; data: None; version: 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
