#!/usr/bin/env bash
# etcd3gw 2.8.0 (PyPI) on etcd 3.4.23 (Debian): `watch_prefix_once("/jobs/")` returns an event for `/settings/colour`, a
# key that does not have the prefix.
#
# The method encodes the end of the key range in Base64, and the watcher encodes it again. etcd therefore receives
# Base64 text as the end of the range, which here sorts after every key that starts with a slash. The control case is
# `watch_prefix`, which encodes it once. Both watches start at the same revision, before the two writes. Observed on
# 2026-12-29:
#
#     etcd3gw 2.8.0: watch_prefix on /jobs/: first event: /jobs/1
#     etcd3gw 2.8.0: watch_prefix_once on /jobs/: first event: /settings/colour
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages etcd3gw==2.8.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time
from importlib.metadata import version
import etcd3gw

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
revision = int(observer.status()["header"]["revision"]) + 1
observer.put("/settings/colour", "blue")
observer.put("/jobs/1", "build")
events, cancel = observer.watch_prefix("/jobs/", start_revision=revision)
first = {"watch_prefix": next(events)}
cancel()
first["watch_prefix_once"] = observer.watch_prefix_once("/jobs/", timeout=120, start_revision=revision)
for method, event in first.items():
    print(f"etcd3gw {version('etcd3gw')}: {method} on /jobs/: first event: {event['kv']['key'].decode()}")
PYTHON
) || { cat log; exit 1; }
expected='etcd3gw 2.8.0: watch_prefix on /jobs/: first event: /jobs/1
etcd3gw 2.8.0: watch_prefix_once on /jobs/: first event: /settings/colour'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
