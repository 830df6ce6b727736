#!/usr/bin/env bash
# etcd3-py 0.1.6 (PyPI) on etcd 3.4.23 (Debian): when the holder releases a `Lock`, every client that is blocked in
# `acquire` gets it. All of them are inside their `with` blocks at the same time. The documentation presents the class
# as a lock, modelled on Kazoo's.
#
# Each waiter watches for the deletion of the lock's key, and then writes the key in a transaction. The transaction's
# condition is that the key does not contain the waiter's own ID, rather than that the key does not exist, so each
# waiter overwrites the previous one. No lease expires and no connection fails in this script. Observed on 2026-12-30:
#
#     while the first client holds the lock: 0 of 3 waiters are inside
#     after its release: 3 of 3 waiters are inside
#     is_acquired is true for 1 of them
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    etcd3-py==0.1.6
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, queue, socket, subprocess, threading, time, urllib.request
import etcd3

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["debian/usr/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

def new_lock():
    return etcd3.Client("127.0.0.1", port).Lock("demo", lock_ttl=600)

def work(lock):
    with lock:
        inside.put(lock)
        finished.wait()

inside, finished, waiters = queue.Queue(), threading.Event(), [new_lock() for _ in range(3)]
threads = [threading.Thread(target=work, args=[lock], daemon=True) for lock in waiters]
with new_lock():
    for thread in threads:
        thread.start()
    while b"\netcd_debugging_mvcc_watcher_total 3\n" not in urllib.request.urlopen(f"{url}/metrics").read():
        time.sleep(0.2)
    print(f"while the first client holds the lock: {inside.qsize()} of 3 waiters are inside")
entered = []
with contextlib.suppress(queue.Empty):
    for _ in waiters:
        entered.append(inside.get(timeout=60))
print(f"after its release: {len(entered)} of 3 waiters are inside")
print(f"is_acquired is true for {sum(lock.is_acquired for lock in entered)} of them")
finished.set()
for thread in threads:
    thread.join()
PYTHON
) || { cat log; exit 1; }
expected='while the first client holds the lock: 0 of 3 waiters are inside
after its release: 3 of 3 waiters are inside
is_acquired is true for 1 of them'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
