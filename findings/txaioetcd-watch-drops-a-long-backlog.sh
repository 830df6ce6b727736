#!/usr/bin/env bash
# txaioetcd 18.10.2 (PyPI) on Python 3.8 and etcd 3.3.15 (conda-forge): a watch that starts 500 revisions in the past
# delivers none of those events. The watch stays open and delivers later events, so the caller gets no error for the
# gap.
#
# etcd's HTTP gateway sends the backlog as one JSON message. The client parses each piece of the response body
# separately. If a message spans several reads, the client logs a warning and discards the pieces. Each value has 100
# bytes. The control case starts 5 revisions in the past on the same key. Observed on 2027-01-01:
#
#     backlog of 5 events: 5 delivered; the next write is delivered: True
#     backlog of 500 events: 0 delivered; the next write is delivered: True
#
# Needs Linux on amd64 and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.3.15 python=3.8.20 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    txaioetcd==18.10.2 certifi==2024.8.30 attrs==25.3.0 Automat==24.8.1 cbor2==5.6.5 charset-normalizer==3.5.3 \
    constantly==23.10.4 hyperlink==21.0.0 idna==3.15 Incremental==24.11.0 lmdb==1.8.1 packaging==26.2 \
    PyYAML==6.0.3 requests==2.32.4 six==1.17.0 treq==25.5.0 Twisted==25.5.0 txaio==23.1.1 \
    typing_extensions==4.13.2 urllib3==2.2.3 zlmdb==18.10.1 zope.interface==7.2 \
    >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 180 env/bin/python - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time, urllib.request
from twisted.internet import task
from txaioetcd import Client

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    port, peer_port = (probe.getsockname()[1] for probe in (one, two))
url, peer_url = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
atexit.register(subprocess.Popen(["env/bin/etcd", "--listen-client-urls", url, "--advertise-client-urls", url,
                                  "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url,
                                  "--initial-cluster", f"default={peer_url}"], stdout=2).kill)
while True:
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/health"):
        break
    time.sleep(0.2)

async def main(reactor):
    client = Client(reactor, url)
    old = b"x" * 100

    async def run(revisions):
        values = []
        client.watch([b"config"], lambda event: values.append(event.value), start_revision=revisions[0])
        await task.deferLater(reactor, 3)
        await client.set(b"config", b"next")
        await task.deferLater(reactor, 3)
        print(f"backlog of {len(revisions)} events: {values.count(old)} delivered;",
              "the next write is delivered:", b"next" in values)

    for count in (5, 500):
        await run([(await client.set(b"config", old)).header.revision for _ in range(count)])

task.react(main)
PYTHON
) || { cat log; exit 1; }
expected='backlog of 5 events: 5 delivered; the next write is delivered: True
backlog of 500 events: 0 delivered; the next write is delivered: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
