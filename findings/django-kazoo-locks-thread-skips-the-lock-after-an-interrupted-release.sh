#!/usr/bin/env bash
# django-kazoo-locks 2.0.0 with Kazoo 2.8.0 (PyPI) on ZooKeeper 3.8.0 (Debian): if a job's time limit interrupts one
# release, the thread runs its later `with lock(...)` blocks for that key without the lock, even while another client
# holds it. The package describes the lock as exclusive, and its README shows `Locked` for a non-blocking attempt.
#
# For reentrancy, each thread records the keys that it holds. The key is removed only after Kazoo's `release` returns,
# so an exception leaves it recorded, and each later block counts as nested. A connection loss alone is not enough,
# because Kazoo retries the release. Here a proxy delays the delete request of the release until a SIGALRM handler has
# raised the job's timeout. Another client then takes the lock, and the first thread makes three non-blocking attempts.
# The control case has no delay and no signal. Observed on 2027-01-04:
#
#     control: first job: ok; holder: other; attempts: Locked Locked Locked
#     interrupted: first job: timed out; holder: other; attempts: entered entered entered
#
# Needs Debian 12, python3 (3.11) with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 >log 2>&1 || { cat log; exit 1; }
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    django-kazoo-locks==2.0.0 django==3.2.25 kazoo==2.8.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, signal, socket, struct, subprocess, threading
from django.conf import settings
from kazoo.client import KazooClient
from kazoo_locks.locks import Lock, Locked

DELETE_OPCODE = struct.pack(">i", 2)
delay_next_delete, timed_out = threading.Event(), threading.Event()

class JobTimeout(Exception):
    pass

def on_alarm(*_):
    timed_out.set()
    raise JobTimeout

def forward(source, target, is_request):
    with contextlib.suppress(OSError), source.makefile("rb") as stream:
        while header := stream.read(4):
            frame = stream.read(struct.unpack(">i", header)[0])
            if is_request and frame[4:8] == DELETE_OPCODE and delay_next_delete.is_set():
                delay_next_delete.clear()
                signal.setitimer(signal.ITIMER_REAL, 1)
                timed_out.wait()
            target.sendall(header + frame)
    for end in source, target:
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)

def run_proxy():
    while True:
        downstream, _ = proxy.accept()
        upstream = socket.create_connection(("127.0.0.1", port))
        for arguments in (downstream, upstream, True), (upstream, downstream, False):
            threading.Thread(target=forward, args=arguments, daemon=True).start()

def attempt(lock):
    try:
        with lock(blocking=False):
            return "entered"
    except Locked:
        return "Locked"

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))
other = KazooClient(f"127.0.0.1:{port}", timeout=60)
other.start(300)
proxy = socket.create_server(("127.0.0.1", 0))
threading.Thread(target=run_proxy, daemon=True).start()
signal.signal(signal.SIGALRM, on_alarm)
settings.configure(ZOOKEEPER_APP_NAMESPACE="app", ZOOKEEPER_HOSTS=[f"127.0.0.1:{proxy.getsockname()[1]}"])

for case in "control", "interrupted":
    lock = Lock(case)
    result = "ok"
    try:
        with lock():
            if case == "interrupted":
                delay_next_delete.set()
    except JobTimeout:
        result = "timed out"
    assert not delay_next_delete.is_set()
    held = other.Lock(f"/locks/app/{case}", "other")
    assert held.acquire(timeout=120)
    attempts = [attempt(lock) for _ in range(3)]
    print(f"{case}: first job: {result}; holder: {', '.join(held.contenders())}; attempts:", *attempts)
PYTHON
) || { cat log; exit 1; }
expected='control: first job: ok; holder: other; attempts: Locked Locked Locked
interrupted: first job: timed out; holder: other; attempts: entered entered entered'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
