#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its etcd driver, on etcd 3.4.23 (Debian): if two threads share a lock object, a failed
# `acquire` by the second thread makes the first thread lose the lock. The lock expires although heartbeats are running,
# another member acquires it, and the first thread's `acquired` and `heartbeat` still return True. The driver declares
# that it is safe across threads (`DISTRIBUTED_ACROSS_THREADS`).
#
# Every attempt to acquire stores a new lease in the lock object, even if the attempt fails. Heartbeats then renew that
# lease, which has no key. In the control case, the second thread has its own lock object. Observed on 2026-12-29:
#
#     tooz 9.2.0: separate: holder: acquired True, heartbeat True; rival acquires: False
#     tooz 9.2.0: shared: holder: acquired True, heartbeat True; rival acquires: True
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages tooz==9.2.0 etcd3gw==2.8.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
import etcd3gw
from tooz import coordination

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["debian/usr/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
observer = etcd3gw.client("127.0.0.1", port, api_path="/v3/")
while True:
    with contextlib.suppress(etcd3gw.exceptions.Etcd3Exception):
        observer.get("ready")
        break
    time.sleep(0.2)
holder, rival = (coordination.get_coordinator(f"etcd3+http://127.0.0.1:{port}", name) for name in (b"holder", b"rival"))
holder.start(start_heart=True)
rival.start()
separate, shared = holder.get_lock(b"separate"), holder.get_lock(b"shared")
for held, attempted in [(separate, holder.get_lock(b"separate")), (shared, shared)]:
    assert held.acquire()
    with ThreadPoolExecutor() as second_thread:
        assert not second_thread.submit(attempted.acquire, blocking=False).result()
# This lease is as long as a lock's, 30 seconds, and starts later. It expires after any lock that is not renewed.
time.sleep(2)
observer.put("timer", "", observer.lease(30))
while observer.get("timer"):
    time.sleep(0.2)
for held in (separate, shared):
    taken = rival.get_lock(held.name).acquire(blocking=False)
    print(f"tooz {version('tooz')}: {held.name.decode()}: holder: acquired {held.acquired}, heartbeat {held.heartbeat()}; rival acquires: {taken}")
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: separate: holder: acquired True, heartbeat True; rival acquires: False
tooz 9.2.0: shared: holder: acquired True, heartbeat True; rival acquires: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
