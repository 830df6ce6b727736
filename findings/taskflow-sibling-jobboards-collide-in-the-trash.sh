#!/usr/bin/env bash
# TaskFlow 6.5.0 (PyPI) on ZooKeeper 3.8.0 (Debian): a jobboard cannot trash a job if a board with a sibling path has
# trashed a job with the same sequence number. The job stays on the board, and can be claimed again. `TRASH_FOLDER` is
# documented as a child of the board's root path, so boards with different paths should be independent.
#
# The trash is in fact a sibling of the root path, and a trashed job keeps its znode name. ZooKeeper numbers sequential
# znodes separately for each parent, so the first job of every board has the same name. Observed on 2026-12-29:
#
#     taskflow 6.5.0: /taskflow/mail/job0000000000 -> /taskflow/.trash succeeds; state: COMPLETE
#     taskflow 6.5.0: /taskflow/billing/job0000000000 -> /taskflow/.trash fails with NodeExistsError; state: UNCLAIMED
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages taskflow==6.5.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess
from importlib.metadata import version
from kazoo.client import KazooClient
from taskflow.exceptions import JobFailure
from taskflow.jobs import backends

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
# TaskFlow reads the server version with `envi`.
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n4lw.commands.whitelist=envi\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
for path in ["/taskflow/mail", "/taskflow/billing"]:
    board = backends.fetch("demo", {"board": "zookeeper", "hosts": f"127.0.0.1:{port}", "path": path})
    board.connect(timeout=300)
    job = board.post("broken")
    board.claim(job, "worker")
    try:
        board.trash(job, "worker")
        result = "succeeds"
    except JobFailure as error:
        result = f"fails with {type(error.cause.failures[0][1]).__name__}"
        board.abandon(job, "worker")
    print(f"taskflow {version('taskflow')}: {job.path} -> {board.trash_path} {result}; state: {job.state}")
    board.close()
PYTHON
) || { cat log; exit 1; }
expected='taskflow 6.5.0: /taskflow/mail/job0000000000 -> /taskflow/.trash succeeds; state: COMPLETE
taskflow 6.5.0: /taskflow/billing/job0000000000 -> /taskflow/.trash fails with NodeExistsError; state: UNCLAIMED'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
