#!/usr/bin/env bash
# tooz 9.2.0 (PyPI) with its etcd driver, on etcd 3.4.23 (Debian): `get_groups` returns an extra group for every member
# of a group. Its name is the group's name, a slash, and the member's ID without its last byte. No such group exists.
#
# The driver lists all keys under its prefix, including the keys of members, and removes the last byte of each as if it
# were the slash that ends a group's key. The control case is tooz's file driver. Observed on 2026-12-29:
#
#     tooz 9.2.0: file driver: groups after alpha and beta join workers: workers
#     tooz 9.2.0: etcd driver: groups after alpha and beta join workers: workers, workers/alph, workers/bet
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
import atexit, contextlib, os, socket, subprocess, time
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
for driver, address in [("file", f"file://{os.getcwd()}/groups"), ("etcd", f"etcd3+{url}?timeout=600")]:
    members = [coordination.get_coordinator(address, name) for name in (b"alpha", b"beta")]
    for member in members:
        member.start()
        member.join_group_create(b"workers")
    groups = b", ".join(sorted(members[0].get_groups().get())).decode()
    print(f"tooz {version('tooz')}: {driver} driver: groups after alpha and beta join workers: {groups}")
PYTHON
) || { cat log; exit 1; }
expected='tooz 9.2.0: file driver: groups after alpha and beta join workers: workers
tooz 9.2.0: etcd driver: groups after alpha and beta join workers: workers, workers/alph, workers/bet'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
