#!/usr/bin/env bash
# etcd3gw 2.8.0 (PyPI) on etcd 3.4.23 (Debian): a watch whose `start_revision` has been compacted reports neither an
# error nor any event, not even for later writes. To the caller, the key appears to be unchanged. etcd cancels such a
# watch and sends the compaction revision, so that the client can read the key again and start a new watch.
#
# The library only looks for `created` and `events` in a response, and discards the cancellation. This script uses
# `watch_once` with a timeout of 20 seconds, and keeps writing the key meanwhile. The control cases are the same watch
# before the compaction, and the same request sent directly to etcd's HTTP gateway. Observed on 2027-01-03:
#
#     before the compaction: etcd3gw returns the value first
#     after the compaction: etcd sends canceled=True, compact_revision=4
#     after the compaction: etcd3gw raises WatchTimedOut
#
# Needs Debian 12 on amd64, and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    etcd3gw==2.8.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, base64, concurrent.futures, contextlib, json, socket, subprocess, time, urllib.request
from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import WatchTimedOut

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

def post(path, body):
    return urllib.request.urlopen(f"{url}/v3/{path}", json.dumps(body).encode())

def report(case):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        future = pool.submit(reader.watch_once, "key", timeout=20, start_revision=2)
        while not concurrent.futures.wait([future], timeout=1).done:
            writer.put("key", "later")
    try:
        print(f"{case}: etcd3gw returns the value {future.result()['kv']['value'].decode()}")
    except WatchTimedOut:
        print(f"{case}: etcd3gw raises WatchTimedOut")

writer, reader = (Etcd3Client(host="127.0.0.1", port=port, api_path="/v3/") for _ in range(2))
for value in "first", "second", "third":  # Revisions 2, 3 and 4.
    writer.put("key", value)
report("before the compaction")
post("kv/compaction", {"revision": 4, "physical": True}).close()
with post("watch", {"create_request": {"key": base64.b64encode(b"key").decode(), "start_revision": 2}}) as stream:
    results = (json.loads(line)["result"] for line in stream if line.strip())
    result = next(result for result in results if not result.get("created"))
print(f"after the compaction: etcd sends canceled={result['canceled']}, compact_revision={result['compact_revision']}")
report("after the compaction")
PYTHON
) || { cat log; exit 1; }
expected='before the compaction: etcd3gw returns the value first
after the compaction: etcd sends canceled=True, compact_revision=4
after the compaction: etcd3gw raises WatchTimedOut'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
