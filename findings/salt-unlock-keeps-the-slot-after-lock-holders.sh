#!/usr/bin/env bash
# Salt 3008.4 with saltext.zookeeper 1.0.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a `zk_concurrency.lock` state calls
# `zk_concurrency.lock_holders` in its `unless` condition, the slot is stored under the host name instead of the state's
# `identifier`. An `unlock` state with the same identifier in a later run then reports success, but the slot, a
# persistent znode, stays taken.
#
# The module keeps one semaphore object per path for the whole run. The read-only `lock_holders` creates it with default
# arguments, and `lock` reuses it and ignores its own. `unlock` returns True whether or not it released a slot. The
# control case has no condition. Observed on 2026-12-29:
#
#     salt 3008.4: control: holder: deploy-1; unlock succeeds: True; holder afterwards: none
#     salt 3008.4: lock_holders: holder: the host name; unlock succeeds: True; holder afterwards: the host name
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages --no-deps salt==3008.4 \
    saltext.zookeeper==1.0.0
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages kazoo==2.11.0 \
    distro jinja2 looseversion msgpack packaging psutil pycryptodomex pyyaml pyzmq requests tornado xxhash
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, json, os, socket, subprocess, sys
from importlib.metadata import version
from kazoo.client import KazooClient

def apply(states):
    with open("states/run.sls", "w") as file:
        json.dump(states, file)
    command = [sys.executable, "packages/bin/salt-call", "--local", "--config-dir", os.getcwd(), "--out", "json", "state.apply", "run"]
    results = json.loads(subprocess.check_output(command))["local"]
    return all(result["result"] for result in results.values())

def holders(path):
    names = [observer.get(f"{path}/{child}")[0].decode() for child in observer.get_children(path)]
    return ", ".join("the host name" if name == socket.gethostname() else name for name in names) or "none"

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
os.mkdir("states")
with open("minion", "w") as file:
    json.dump({"id": "minion", "enable_fqdns_grains": False, "root_dir": os.path.abspath("root"),
               "file_roots": {"base": [os.path.abspath("states")]}, "zookeeper": {"hosts": f"127.0.0.1:{port}"}}, file)
for case in ["control", "lock_holders"]:
    path = f"/{case}"
    arguments = [{"name": path}, {"identifier": "deploy-1"}]
    condition = [{"unless": [{"fun": "zk_concurrency.lock_holders", "path": path}]}] if case == "lock_holders" else []
    assert apply({"take": {"zk_concurrency.lock": arguments + condition}})
    before = holders(path)
    succeeded = apply({"give": {"zk_concurrency.unlock": arguments}})
    print(f"salt {version('salt')}: {case}: holder: {before}; unlock succeeds: {succeeded}; holder afterwards: {holders(path)}")
PYTHON
) || { cat log; exit 1; }
expected='salt 3008.4: control: holder: deploy-1; unlock succeeds: True; holder afterwards: none
salt 3008.4: lock_holders: holder: the host name; unlock succeeds: True; holder afterwards: the host name'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
