#!/usr/bin/env bash
# kubernetes 37.0.3 (PyPI) on kube-apiserver 1.34.3: the first election on an existing ConfigMap deletes all of that
# ConfigMap's annotations. `ConfigMapLock` stores its record in one annotation, and a comment in its source says that
# the key is added if it is missing.
#
# It replaces the whole map instead, and then writes the object back. In the control case the ConfigMap already has the
# election's annotation, with the record of an earlier leader. Observed on 2026-12-31:
#
#     first election: leading: True; other annotations: []; data kept: True
#     later election: leading: True; other annotations: ["example.com/owner"]; data kept: True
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
import atexit, contextlib, json, pathlib, secrets, socket, ssl, subprocess, threading, time, urllib.request
from kubernetes import client
from kubernetes.leaderelection.electionconfig import Config
from kubernetes.leaderelection.leaderelection import LeaderElection
from kubernetes.leaderelection.resourcelock.configmaplock import ConfigMapLock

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
api, KEY = client.CoreV1Api(), "control-plane.alpha.kubernetes.io/leader"

def elect(name, annotations):
    metadata = client.V1ObjectMeta(name=name, annotations={"example.com/owner": "billing", **annotations})
    api.create_namespaced_config_map("default", client.V1ConfigMap(metadata=metadata, data={"mode": "fast"}))
    started = threading.Event()
    config = Config(ConfigMapLock(name, "default", name), lease_duration=10, renew_deadline=8, retry_period=1,
                    onstarted_leading=started.set, onstopped_leading=lambda: None)
    threading.Thread(target=LeaderElection(config).run, daemon=True).start()
    leading = started.wait(120)
    stored = api.read_namespaced_config_map(name, "default")
    record = stored.metadata.annotations.pop(KEY)
    print(f"{name} election: leading: {leading}; other annotations: {json.dumps(list(stored.metadata.annotations))};",
          "data kept:", stored.data == {"mode": "fast"})
    return record

elect("later", {KEY: elect("first", {})})
PYTHON
) || { cat log; exit 1; }
expected='first election: leading: True; other annotations: []; data kept: True
later election: leading: True; other annotations: ["example.com/owner"]; data kept: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
