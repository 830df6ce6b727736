#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its etcd driver, on etcd 3.4.23 (Debian): a lock taken with `acquire(timeout=3)` expires after
# three seconds although heartbeats are running. Another member then acquires it, and the first holder's `acquired` is
# still True. tooz documents the parameter as the timeout for acquiring the lock, and its ZooKeeper driver uses it so.
#
# The driver uses the value as the TTL of the lock's lease, but derives the heartbeat interval only from the options in
# the URL. The script sets the `timeout` option to 600 seconds, so that no heartbeat can fall within the three seconds;
# by default the interval is 15 seconds. The control case passes the limit as `blocking=3`. Observed on 2026-12-29:
#
#     tooz 9.2.0: acquire(blocking=3), 6 seconds later: holder: acquired True; rival acquires: False
#     tooz 9.2.0: acquire(timeout=3), 6 seconds later: holder: acquired True; rival acquires: True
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
holder, rival = (coordination.get_coordinator(f"etcd3+http://127.0.0.1:{port}?timeout=600", name) for name in (b"holder", b"rival"))
holder.start(start_heart=True)
rival.start()
for parameter in ["blocking", "timeout"]:
    lock = holder.get_lock(parameter.encode())
    assert lock.acquire(**{parameter: 3})
    # Waits for six seconds, as measured by etcd.
    observer.put("timer", "", observer.lease(6))
    while observer.get("timer"):
        time.sleep(0.2)
    taken = rival.get_lock(lock.name).acquire(blocking=False)
    print(f"tooz {version('tooz')}: acquire({parameter}=3), 6 seconds later: holder: acquired {lock.acquired}; rival acquires: {taken}")
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: acquire(blocking=3), 6 seconds later: holder: acquired True; rival acquires: False
tooz 9.2.0: acquire(timeout=3), 6 seconds later: holder: acquired True; rival acquires: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
