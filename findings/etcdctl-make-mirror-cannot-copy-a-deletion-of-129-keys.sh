#!/usr/bin/env bash
# etcd 3.4.23 (Debian): one `etcdctl del --prefix` that covers 129 keys makes `etcdctl make-mirror` exit with an error,
# although both clusters have the same, default limits. A restarted mirror copies new writes again without an error,
# but the deleted keys stay at the destination. The command is documented to mirror a prefix.
#
# The mirror turns the single request into a transaction with one operation per key, and the destination accepts at most
# 128. The initial copy after a restart only writes keys. etcd pull request 14340 adds a flag that splits such
# transactions. A deletion of 128 keys is the control case. Observed on 2026-12-31:
#
#     128 keys deleted: running
#       restarted: running; source: 0 keys; destination: 0 keys
#     129 keys deleted: exit code 1, Error: etcdserver: too many operations in txn request
#       restarted: running; source: 0 keys; destination: 129 keys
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

def etcdctl(url, *arguments, **options):
    return subprocess.check_output(["etcdctl", "--endpoints", url, "--command-timeout", "60s", *arguments], text=True,
                                   **options)

def cluster(name):
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        url, peer_url = (f"http://127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
    start("etcd", "--name", name, "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls",
          peer_url, "--initial-advertise-peer-urls", peer_url, "--initial-cluster", f"{name}={peer_url}", stdout=2)
    while subprocess.run(["etcdctl", "--endpoints", url, "endpoint", "health"], stdout=2).returncode:
        time.sleep(0.2)
    return url

def count(url, prefix):
    return len(etcdctl(url, "get", "--prefix", "--keys-only", prefix).split())

def start_mirror(prefix):
    return start("etcdctl", "--endpoints", source, "--dial-timeout", "60s", "make-mirror", "--prefix", prefix,
                 destination, stdout=2, stderr=subprocess.PIPE)

def catch_up(mirror, marker):
    """Writes a marker key, and waits until the mirror has copied it or has exited."""
    etcdctl(source, "put", marker, "x")
    while mirror.poll() is None and not count(destination, marker):
        time.sleep(0.1)
    if mirror.poll() is None:
        return "running"
    return f"exit code {mirror.returncode}, {mirror.stderr.read().splitlines()[-1]}"

source, destination = cluster("source"), cluster("destination")
for size in 128, 129:
    prefix, jobs = f"/{size}/", f"/{size}/jobs/"
    for batch in range(64), range(64, size):
        etcdctl(source, "txn", input="\n" + "".join(f"put {jobs}{index} x\n" for index in batch) + "\n\n")
    mirror = start_mirror(prefix)
    assert catch_up(mirror, prefix + "marker-1") == "running" and count(destination, jobs) == size
    etcdctl(source, "del", "--prefix", jobs)
    print(f"{size} keys deleted: {catch_up(mirror, prefix + 'marker-2')}")
    mirror.kill()
    mirror.wait()
    state = catch_up(start_mirror(prefix), prefix + "marker-3")
    print(f"  restarted: {state}; source: {count(source, jobs)} keys; destination: {count(destination, jobs)} keys")
PYTHON
) || { cat log; exit 1; }
expected='128 keys deleted: running
  restarted: running; source: 0 keys; destination: 0 keys
129 keys deleted: exit code 1, Error: etcdserver: too many operations in txn request
  restarted: running; source: 0 keys; destination: 129 keys'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
