#!/usr/bin/env bash
# Kombu 5.7.0 (PyPI) with its etcd transport, on etcd 3.4.23 (Debian): one consumer receives the messages of one
# producer in random order. The transport documents that it gets the first available message of a queue, and it stores
# messages under etcd's in-order keys.
#
# The transport lists the queue's directory without the `sorted` option and takes the last entry. etcd returns an
# unsorted listing in the order of a hash table. The script sends the same 30 messages twice. Kombu's memory transport
# is the control case. Observed on 2026-12-30:
#
#     memory: all delivered: True; oldest first: True; newest first: False; same order both times: True
#     etcd: all delivered: True; oldest first: False; newest first: False; same order both times: False
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    kombu==5.7.0 python-etcd==0.4.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time, urllib.request
from kombu import Connection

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

sent = list(range(30))

def round_trip(queue):
    for number in sent:
        queue.put(number)
    received = []
    for _ in sent:
        message = queue.get_nowait()
        message.ack()
        received.append(message.payload)
    return received

for broker in ["memory://", f"etcd://127.0.0.1:{port}"]:
    with Connection(broker) as connection, connection.SimpleQueue("jobs") as queue:
        first, second = round_trip(queue), round_trip(queue)
        print(f"{connection.transport_cls}: all delivered: {sorted(first) == sorted(second) == sent}; oldest first: {first == sent}; "
              f"newest first: {first == sent[::-1]}; same order both times: {first == second}")
PYTHON
) || { cat log; exit 1; }
expected='memory: all delivered: True; oldest first: True; newest first: False; same order both times: True
etcd: all delivered: True; oldest first: False; newest first: False; same order both times: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
