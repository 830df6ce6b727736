#!/usr/bin/env bash
# python-etcd 0.4.5 (PyPI) on etcd 3.4.23 (Debian): after `Lock.acquire(blocking=False)` has returned False, the
# caller's key stays in the lock's queue. When the holder releases the lock, no client considers itself the holder, but
# no other client can acquire the lock. That lasts until the key expires, after an hour by default.
#
# The documentation does not say that a failed attempt must be released. Kazoo's lock, which the class names as its
# model, deletes its znode in this case. The control case has no failed attempt. Observed on 2026-12-30:
#
#     no failed attempt: after the release, is_acquired [False, False]; a third client acquires: True
#     one failed attempt: after the release, is_acquired [False, False]; a third client acquires: False
#     the first key in the queue belongs to the failed attempt: True; minutes left: more than 50
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    python-etcd==0.4.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time, urllib.request
import etcd

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["debian/usr/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}", "--enable-v2"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

for name, case in [("control", "no failed attempt"), ("tried", "one failed attempt")]:
    holder, second, third = (etcd.Lock(etcd.Client("127.0.0.1", port), name) for _ in range(3))
    assert holder.acquire()
    if name == "tried":
        assert not second.acquire(blocking=False)
    holder.release()
    print(f"{case}: after the release, is_acquired {[holder.is_acquired, second.is_acquired]}; "
          f"a third client acquires: {third.acquire(blocking=False)}")
first = next(third.client.read(third.path, sorted=True).leaves)
print(f"the first key in the queue belongs to the failed attempt: {first.value == second.uuid}; "
      f"minutes left: {'more than 50' if first.ttl > 3000 else first.ttl // 60}")
PYTHON
) || { cat log; exit 1; }
expected='no failed attempt: after the release, is_acquired [False, False]; a third client acquires: True
one failed attempt: after the release, is_acquired [False, False]; a third client acquires: False
the first key in the queue belongs to the failed attempt: True; minutes left: more than 50'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
