#!/usr/bin/env bash
# txaioetcd 18.10.2 (PyPI) on Python 3.8 and etcd 3.3.15 (conda-forge): if two clients each create a different table,
# both tables can get the same key prefix. A write to one table then overwrites a record of the other. The calls do not
# have to be concurrent, and none of them fails.
#
# `Database.attach_table` reads the list of prefixes (slots) only on its first call. Later calls choose a free slot from
# that cached list and claim it with an unconditional write. In the script, two clients attach a common table. The first
# then creates `Owners`, and the second creates `States`. In the control case one client creates both tables. Observed
# on 2027-01-01:
#
#     one client: Owners has slot 2, States has slot 3; the owner of the job is worker-1
#     two clients: Owners has slot 2, States has slot 2; the owner of the job is running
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
from txaioetcd import Client, Database, KeySet, MapStringString
from zlmdb import table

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

@table("00000000-0000-4000-8000-000000000001")
class Common(MapStringString):
    pass

@table("00000000-0000-4000-8000-000000000002")
class Owners(MapStringString):
    pass

@table("00000000-0000-4000-8000-000000000003")
class States(MapStringString):
    pass

async def run(label, first, second):
    await first.attach_table(Common)
    await second.attach_table(Common)
    owners = await first.attach_table(Owners)
    async with first.begin(write=True) as txn:
        owners[txn, "job"] = "worker-1"
    states = await second.attach_table(States)
    async with second.begin(write=True) as txn:
        states[txn, "job"] = "running"
    async with first.begin() as txn:
        owner = await owners[txn, "job"]
    print(f"{label}: Owners has slot {owners.slot}, States has slot {states.slot}; the owner of the job is {owner}")

async def main(reactor):
    single, first, second = (Database(Client(reactor, url)) for _ in range(3))
    await run("one client", single, single)
    await Client(reactor, url).delete(KeySet(b"\0", prefix=True))  # Deletes the slot list and all three tables.
    await run("two clients", first, second)

task.react(main)
PYTHON
) || { cat log; exit 1; }
expected='one client: Owners has slot 2, States has slot 3; the owner of the job is worker-1
two clients: Owners has slot 2, States has slot 2; the owner of the job is running'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
