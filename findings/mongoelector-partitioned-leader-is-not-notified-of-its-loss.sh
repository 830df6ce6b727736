#!/usr/bin/env bash
# mongoelector 1.0.2 (PyPI) on MongoDB 8.3.7: a leader that cannot reach the database gets no `on_leader_loss` call when
# its lease expires. Another node gets `on_leader`, so an application that starts and stops its work in these callbacks
# runs it twice. The call only comes when the partition ends.
#
# Each poll first asks the database who owns the lock. If that query raises an error, the poll ends, and the elector
# never compares the expiry time with its own clock. The script takes over a minute, because MongoDB removes expired
# locks once a minute. Observed on 2026-12-30:
#
#     a: on_leader
#     a is disconnected
#     b: on_leader
#     three more leases have passed
#     a is connected again
#     a: on_leader_loss
#
# Needs Linux on amd64, python3 (3.11) with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge mongodb=8.3.7 >log 2>&1 ||
    { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    mongoelector==1.0.2 pymongo==4.20.3 dnspython==2.9.2
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, os, select, socket, subprocess, threading, time
from mongoelector import MongoLeaderElector
from pymongo import MongoClient

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
os.mkdir("data")
server = subprocess.Popen(["env/bin/mongod", "--dbpath", "data", "--bind_ip", "127.0.0.1", "--port", str(port),
                           "--nounixsocket"], stdout=2)
atexit.register(lambda: (server.kill(), server.wait()))
client = MongoClient("127.0.0.1", port, serverSelectionTimeoutMS=300000)
client.admin.command("ping")

proxy, connected, events, TTL = socket.create_server(("127.0.0.1", 0)), True, [], 10

def relay(near):
    with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", port)) as far:
        while True:
            source = select.select([near, far], [], [])[0][0]
            data = source.recv(65536)
            if not data or not connected:
                return
            (far if source is near else near).sendall(data)

def accept():
    while True:
        threading.Thread(target=relay, args=(proxy.accept()[0],), daemon=True).start()

def start(name, client):
    MongoLeaderElector("service", client.app, ttl=TTL, on_leader=lambda: events.append(f"{name}: on_leader"),
                       on_leader_loss=lambda: events.append(f"{name}: on_leader_loss")).start()

def wait_for(event):
    while event not in events:
        time.sleep(0.1)

threading.Thread(target=accept, daemon=True).start()
start("a", MongoClient(*proxy.getsockname(), directConnection=True, serverSelectionTimeoutMS=3000))
wait_for("a: on_leader")
connected = False
events.append("a is disconnected")
start("b", client)
wait_for("b: on_leader")
time.sleep(3 * TTL)
events += ["three more leases have passed", "a is connected again"]
connected = True
wait_for("a: on_leader_loss")
print(*events, sep="\n")
PYTHON
) || { cat log; exit 1; }
expected='a: on_leader
a is disconnected
b: on_leader
three more leases have passed
a is connected again
a: on_leader_loss'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
