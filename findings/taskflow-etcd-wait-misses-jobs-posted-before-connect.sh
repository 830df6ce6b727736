#!/usr/bin/env bash
# TaskFlow 6.5.0 (PyPI) with its etcd jobboard, on etcd 3.4.23 (Debian): on a newly connected board, `wait` times out
# although an unclaimed job is on the board. The method is documented to return an iterator when jobs are found, and it
# does so for the same job after one call of `iterjobs`.
#
# `connect` starts a watch for later changes but does not list the existing jobs. `wait` only lists them if the local
# cache is not empty. Observed on 2026-12-30:
#
#     after connect: job_count 0; wait raises NotFound
#     iterjobs yields: backlog
#     after iterjobs: job_count 1; wait yields: backlog
#
# Needs Debian 12 on amd64, and python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4
dpkg --extract etcd-server_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    taskflow==6.5.0 etcd3gw==2.8.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, socket, subprocess, time, urllib.request
from taskflow.exceptions import NotFound
from taskflow.jobs import backends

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

def board():
    return backends.backend("demo", {"board": "etcd", "host": "127.0.0.1", "port": port, "api_path": "/v3/"})

def names(jobs):
    return ", ".join(job.name for job in jobs)

def report(when):
    try:
        outcome = f"yields: {names(worker.wait(timeout=10))}"
    except NotFound:
        outcome = "raises NotFound"
    print(f"{when}: job_count {worker.job_count}; wait {outcome}")

with board() as producer:
    producer.post("backlog")
with board() as worker:
    report("after connect")
    print(f"iterjobs yields: {names(worker.iterjobs(only_unclaimed=True))}")
    report("after iterjobs")
PYTHON
) || { cat log; exit 1; }
expected='after connect: job_count 0; wait raises NotFound
iterjobs yields: backlog
after iterjobs: job_count 1; wait yields: backlog'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
