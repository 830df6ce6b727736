#!/usr/bin/env bash
# etcd 3.4.23 (Debian): `etcdctl elect --listen db` names a process that never campaigned for `db` as its leader, if
# that process leads the election `db/backup`. It names the real candidate only after that process resigns.
# The command takes an election name, and its help text does not restrict the names.
#
# An election treats every key under `NAME/` as a candidate, at any depth. ZooKeeper's recipe only lists direct
# children. The elections `web` and `web-backup` are the control case. Observed on 2026-12-30:
#
#     web beside web-backup: the leader of web is server
#     db beside db/backup: the leader of db is backup-job
#     after backup-job resigns: the leader of db is server
#
# Needs Debian 12 on amd64, and python3. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4 etcd-client=3.4.23-4+b4
for package in *.deb; do dpkg --extract "$package" debian; done
seen=$(PATH="$folder/debian/usr/bin:$PATH" timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time

def start(*command, **options):
    process = subprocess.Popen(command, text=True, **options)
    atexit.register(process.kill)
    return process

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    client_url, peer_url = (f"http://127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
start("etcd", "--listen-client-urls", client_url, "--advertise-client-urls", client_url, "--listen-peer-urls", peer_url,
      "--initial-advertise-peer-urls", peer_url, "--initial-cluster", f"default={peer_url}", stdout=2)
os.environ["ETCDCTL_ENDPOINTS"] = client_url
while subprocess.run(["etcdctl", "endpoint", "health"], stdout=2).returncode:
    time.sleep(0.2)

def campaign(election, name):
    process = start("etcdctl", "elect", election, name, stdout=2)
    query = ["etcdctl", "--command-timeout=60s", "get", "--prefix", "--print-value-only", election + "/"]
    while name not in subprocess.check_output(query, text=True).split():
        time.sleep(0.2)
    return process

def leader(election):
    listener = start("etcdctl", "elect", "--listen", election, stdout=subprocess.PIPE)
    listener.stdout.readline()  # The leader's key.
    return listener.stdout.readline().strip()

for election, other in ("web", "web-backup"), ("db", "db/backup"):
    backup = campaign(other, "backup-job")
    campaign(election, "server")
    print(f"{election} beside {other}: the leader of {election} is {leader(election)}")
backup.terminate()
backup.wait()
print("after backup-job resigns: the leader of db is", leader("db"))
PYTHON
) || { cat log; exit 1; }
expected='web beside web-backup: the leader of web is server
db beside db/backup: the leader of db is backup-job
after backup-job resigns: the leader of db is server'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
