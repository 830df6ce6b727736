#!/usr/bin/env bash
# kubernetes 37.0.3 (PyPI) on kube-apiserver 1.34.3: a candidate takes the Lease of a healthy leader before it expires,
# if the candidate's `lease_duration` is shorter than the interval between the leader's renewals. The API defines
# `leaseDurationSeconds` as the time that candidates must wait before they take over.
#
# `LeaderElection` reads that field, but computes the expiry from its own `lease_duration`. Here `a` has a lease of 600
# seconds and renews it every 120; `b` is configured with 5 seconds. Both lead at once. Observed on 2026-12-30:
#
#     holder: a; duration: 600 s; leading: a
#     holder: b; duration: 5 s; leading: a b
#     b took over within 60 s of the last renewal: True
#
# Needs Linux on amd64, python3 (3.11) with pip, openssl, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge kubernetes-server=1.34.3 etcd=3.4.16 \
    >log 2>&1 || { cat log; exit 1; }
openssl genrsa -out accounts.key 2048 2>log || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    kubernetes==37.0.3 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, pathlib, secrets, socket, ssl, subprocess, threading, time, urllib.request
from kubernetes import client
from kubernetes.leaderelection.electionconfig import Config
from kubernetes.leaderelection.leaderelection import LeaderElection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

def spawn(*command):
    process = subprocess.Popen(command, stdout=2)
    atexit.register(lambda: (process.kill(), process.wait()))

etcd, port, token = f"http://127.0.0.1:{free_port()}", free_port(), secrets.token_hex()
pathlib.Path("tokens").write_text(f"{token},test,test,system:masters\n")
spawn("env/bin/etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
      "--listen-peer-urls=http://127.0.0.1:0")
spawn("env/bin/kube-apiserver", f"--etcd-servers={etcd}", f"--secure-port={port}", "--bind-address=127.0.0.1",
      "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--cert-dir=.", "--token-auth-file=tokens",
      "--service-account-issuer=test", "--service-account-key-file=accounts.key",
      "--service-account-signing-key-file=accounts.key")
while True:
    with contextlib.suppress(OSError):
        request = urllib.request.Request(f"https://127.0.0.1:{port}/api/v1/namespaces/default",
                                         headers={"Authorization": f"Bearer {token}"})
        urllib.request.urlopen(request, context=ssl.create_default_context(cafile="apiserver.crt"))
        break
    time.sleep(1)

settings = client.Configuration(host=f"https://127.0.0.1:{port}", api_key={"BearerToken": f"Bearer {token}"})
settings.ssl_ca_cert = "apiserver.crt"
client.Configuration.set_default(settings)
leaders = set()

def start(name, **periods):
    started = threading.Event()
    config = Config(LeaseLock("job", "default", name), **periods,
                    onstarted_leading=lambda: (leaders.add(name), started.set()),
                    onstopped_leading=lambda: leaders.remove(name))
    threading.Thread(target=LeaderElection(config).run, daemon=True).start()
    started.wait(60)
    spec = client.CoordinationV1Api().read_namespaced_lease("job", "default").spec
    print(f"holder: {spec.holder_identity}; duration: {spec.lease_duration_seconds} s; leading:", *sorted(leaders))
    return spec

first = start("a", lease_duration=600, renew_deadline=300, retry_period=120)
second = start("b", lease_duration=5, renew_deadline=4, retry_period=1)
print("b took over within 60 s of the last renewal:", (second.acquire_time - first.renew_time).total_seconds() < 60)
PYTHON
) || { cat log; exit 1; }
expected='holder: a; duration: 600 s; leading: a
holder: b; duration: 5 s; leading: a b
b took over within 60 s of the last renewal: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
