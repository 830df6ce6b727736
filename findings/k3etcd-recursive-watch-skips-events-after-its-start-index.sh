#!/usr/bin/env bash
# k3etcd 0.2.3 (PyPI) on etcd 3.4.23 (Debian, v2 API): a recursive `watch` of a directory skips the changes between its
# `waitindex` and the present, without an error. A caller that lists a directory and then watches it from the next index
# misses every change in between. `waitindex` is documented as the index to start from.
#
# `watch` first reads the key. If the key's `modifiedIndex` is below `waitindex`, it assumes that there are no events,
# and starts at the current index instead. A change of a child does not update the `modifiedIndex` of a directory. Here
# /jobs/1 is written before the watch starts, and /jobs/2 is written repeatedly afterwards. The control case is
# `eternal_watch` with the same arguments, which does not read the key first. Observed on 2027-01-03:
#
#     eternal_watch: first event: set /jobs/1
#     watch: first event: set /jobs/2
#
# Needs Debian 12 on amd64, and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    k3etcd==0.2.3 k3http==0.1.10 k3stopwatch==0.2.3 k3utfjson==0.1.9 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, concurrent.futures, contextlib, socket, subprocess, time, urllib.request
import k3etcd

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

writer, reader = (k3etcd.Client(port=port, read_timeout=120) for _ in range(2))
writer.mkdir("/jobs")
options = {"waitindex": reader.lsdir("/jobs").etcd_index + 1, "recursive": True}
writer.set("/jobs/1", "queued")
calls = {
    "eternal_watch": lambda: next(reader.eternal_watch("/jobs", **options)),
    "watch": lambda: reader.watch("/jobs", **options),
}
with concurrent.futures.ThreadPoolExecutor() as pool:
    for name, call in calls.items():
        future = pool.submit(call)
        while not concurrent.futures.wait([future], timeout=1).done:
            writer.set("/jobs/2", "queued")
        event = future.result()
        print(f"{name}: first event: {event.action} {event.key}")
PYTHON
) || { cat log; exit 1; }
expected='eternal_watch: first event: set /jobs/1
watch: first event: set /jobs/2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
