#!/usr/bin/env bash
# etcetra 0.1.19 (PyPI) on etcd 3.4.16 (conda-forge): a transaction with the condition `value < x` succeeds if the value
# is greater than x, and fails if it is less. A write that should only advance a checkpoint can only move it back. The
# README lists `<` as a supported operator.
#
# The client sends the GREATER comparison for both `<` and `>`. The control case sends the same transaction with
# etcdctl. The checkpoint is 5 before each transaction. Observed on 2026-12-31:
#
#     etcdctl: put 3 if checkpoint < 3: checkpoint is 5
#     etcdctl: put 7 if checkpoint < 7: checkpoint is 7
#     etcetra: put 3 if checkpoint < 3: checkpoint is 3
#     etcetra: put 7 if checkpoint < 7: checkpoint is 5
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    etcd=3.4.16 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    etcetra==0.1.19 grpcio==1.62.2 protobuf==4.25.3 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, socket, subprocess, time, urllib.request
from etcetra import CompareKey, EtcdClient, HostPortPair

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

async def main():
    async with EtcdClient(HostPortPair("127.0.0.1", port)).connect() as client:
        for sender in ("etcdctl", "etcetra"):
            for new in ("3", "7"):
                await client.put("checkpoint", "5")
                if sender == "etcdctl":
                    subprocess.run(["env/bin/etcdctl", "--endpoints", url, "txn"], stdout=2, text=True, check=True,
                                   input=f'value("checkpoint") < "{new}"\n\nput checkpoint {new}\n\n\n')
                else:
                    await client.txn_compare([CompareKey("checkpoint").value < new],
                                             lambda success, _: success.put("checkpoint", new))
                print(f"{sender}: put {new} if checkpoint < {new}: checkpoint is", await client.get("checkpoint"))

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='etcdctl: put 3 if checkpoint < 3: checkpoint is 5
etcdctl: put 7 if checkpoint < 7: checkpoint is 7
etcetra: put 3 if checkpoint < 3: checkpoint is 3
etcetra: put 7 if checkpoint < 7: checkpoint is 5'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
