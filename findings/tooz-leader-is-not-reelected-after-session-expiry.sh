#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its ZooKeeper driver, on ZooKeeper 3.8.0 (Debian): after a leader's session has expired and the
# member has reconnected, `run_watchers` no longer enters the election, so a group with no other candidate stays without
# a leader. tooz documents that `run_watchers` runs the callbacks of `watch_elected_as_leader`, and the candidate has
# not removed its callback.
#
# The driver skips the election while Kazoo's `Lock.is_acquired` is true, and session expiry does not reset that flag.
# Calling `stand_down_group_leader` resets it, but tooz has no callback for lost leadership. Here the leader's process
# is paused until its session expires. Observed on 2026-12-28:
#
#     tooz 9.2.0: in the first session: elections won: 1; leader: candidate
#     tooz 9.2.0: after expiry and a new join: elections won: 0; leader: none
#     tooz 9.2.0: after stand_down_group_leader: elections won: 1; leader: candidate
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
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages tooz==9.2.0 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, multiprocessing, os, signal, socket, subprocess, time
from importlib.metadata import version
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from tooz import ToozError, coordination

def candidate(pipe):
    def run_watchers(when):
        elections.clear()
        for _ in range(5):
            member.run_watchers()
            time.sleep(0.2)
        leader = (member.get_leader(b"group").get() or b"none").decode()
        pipe.send(f"tooz {version('tooz')}: {when}: elections won: {len(elections)}; leader: {leader}")

    pipe.recv()
    elections = []
    member = coordination.get_coordinator(f"zookeeper://127.0.0.1:{port}?timeout=15", b"candidate")
    member.start()
    member.join_group_create(b"group")
    member.watch_elected_as_leader(b"group", elections.append)
    run_watchers("in the first session")
    pipe.recv()
    # The join succeeds only in a new session.
    while True:
        with contextlib.suppress(KazooException, ToozError):
            member.join_group(b"group").get()
            break
        time.sleep(0.2)
    run_watchers("after expiry and a new join")
    member.stand_down_group_leader(b"group")
    run_watchers("after stand_down_group_leader")

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
pipe, child_pipe = multiprocessing.Pipe()
process = multiprocessing.get_context("fork").Process(target=candidate, args=[child_pipe])
process.start()
atexit.register(process.kill)
child_pipe.close()
observer = KazooClient(f"127.0.0.1:{port}", timeout=60)
observer.start(300)
pipe.send("start")
print(pipe.recv())
os.kill(process.pid, signal.SIGSTOP)
while observer.exists("/tooz/group/candidate"):
    time.sleep(0.2)
os.kill(process.pid, signal.SIGCONT)
pipe.send("continue")
print(pipe.recv())
print(pipe.recv())
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: in the first session: elections won: 1; leader: candidate
tooz 9.2.0: after expiry and a new join: elections won: 0; leader: none
tooz 9.2.0: after stand_down_group_leader: elections won: 1; leader: candidate'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
