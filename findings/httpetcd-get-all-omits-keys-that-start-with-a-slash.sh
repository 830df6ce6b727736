#!/usr/bin/env bash
# httpetcd 0.3.3 (PyPI) on etcd 3.4.23 (Debian): `get_all` of the raw client is documented to return all keys, but omits
# the keys that start with a slash, which is the usual layout in etcd, and those that start with a digit.
#
# The range should start at the zero byte. The client applies Base64 to that key twice, so etcd starts the range at the
# text `AA==`, and skips every key that sorts before it. Observed on 2026-12-30:
#
#     stored and readable with get: /services/web 2026 Zone services/web
#     returned by get_all: Zone services/web
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    httpetcd==0.3.3
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time, urllib.request
from httpetcd.clients import Config
from httpetcd.raw.client import RawHTTPEtcdClient

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    url, peer_url = (f"http://127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
atexit.register(subprocess.Popen(["debian/usr/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

kv = RawHTTPEtcdClient(conf=Config(endpoints=[url + "/"], namespace="demo", timeout=60)).kv
keys = ["/services/web", "2026", "Zone", "services/web"]
for key in keys:
    kv.put(key, "value")
print("stored and readable with get:", *(key for key in keys if kv.get(key) == ["value"]))
print("returned by get_all:", *(metadata["key"] for _, metadata in kv.get_all()))
PYTHON
) || { cat log; exit 1; }
expected='stored and readable with get: /services/web 2026 Zone services/web
returned by get_all: Zone services/web'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
