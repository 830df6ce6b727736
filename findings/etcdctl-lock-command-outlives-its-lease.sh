#!/usr/bin/env bash
# etcd 3.4.23 (Debian): if `etcdctl lock NAME COMMAND` loses its lease, COMMAND keeps running while the next holder runs
# its own command. etcdctl then exits with 0, so the caller cannot tell that the two commands overlapped. The etcdctl
# README says that the lock is held until etcdctl terminates.
#
# Without a command, etcdctl does report the lost lease and fails. Observed on 2026-12-26:
#
#     etcdctl 3.4.23: without a command: exit code 1
#     etcdctl 3.4.23: with a command: first started, second ran, first finished, exit code 0
#
# Needs Debian 12 on amd64, and python3. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4 etcd-client=3.4.23-4+b4
for package in *.deb; do dpkg --extract "$package" debian; done
seen=$(PATH="$folder/debian/usr/bin:$PATH" timeout --foreground --signal INT 120 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time
from subprocess import PIPE

def start(*command, **options):
    process = subprocess.Popen(command, text=True, **options)
    atexit.register(process.kill)
    return process

def etcdctl(*arguments):
    return subprocess.check_output(["etcdctl", *arguments], text=True).strip()

def revoke(key):
    # A lock's key ends in the ID of its lease.
    etcdctl("lease", "revoke", key.strip().split("/")[-1])

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    client_url, peer_url = (f"http://127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
start("etcd", "--listen-client-urls", client_url, "--advertise-client-urls", client_url, "--listen-peer-urls", peer_url,
      "--initial-advertise-peer-urls", peer_url, "--initial-cluster", f"default={peer_url}", stdout=2)
os.environ["ETCDCTL_ENDPOINTS"] = client_url
while subprocess.run(["etcdctl", "endpoint", "health"], stdout=2).returncode:
    time.sleep(0.2)
version = etcdctl("version").split()[2]

holder = start("etcdctl", "lock", "--ttl=3", "plain", stdout=PIPE)
revoke(holder.stdout.readline())
print(f"etcdctl {version}: without a command: exit code {holder.wait()}")

script = """echo first started >>events; echo "$ETCD_LOCK_KEY"
for _ in $(seq 60); do [ -e finish ] && break; sleep 1; done; echo first finished >>events"""
holder = start("etcdctl", "lock", "--ttl=3", "job", "--", "sh", "-c", script, stdout=PIPE)
revoke(holder.stdout.readline())
etcdctl("lock", "job", "--", "sh", "-c", "echo second ran >>events")
# Two TTLs: enough time for the first etcdctl to detect that its lease is gone.
time.sleep(6)
open("finish", "w").close()
code = holder.wait()
print(f"etcdctl {version}: with a command: {', '.join(open('events').read().splitlines())}, exit code {code}")
PYTHON
) || { cat log; exit 1; }
expected='etcdctl 3.4.23: without a command: exit code 1
etcdctl 3.4.23: with a command: first started, second ran, first finished, exit code 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
