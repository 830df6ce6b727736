#!/usr/bin/env bash
# kubernetes_asyncio 37.3.0 (PyPI) on kube-apiserver 1.34.3: a leader that loses its connection to the API server stops
# renewing its Lease, but its `onstarted_leading` task keeps running beside that of the next leader. The module says
# that this task is cancelled when the lock is lost. `onstopped_leading` is not called either. This affects an
# application that handles the error and continues.
#
# The lock only catches `ApiException`, so one connection error ends `run()` before `renew_deadline` and skips the
# cleanup. The caller gets the error, but `run()` does not expose the task for it to cancel. Observed on 2026-12-30:
#
#     a is elected; leader tasks running: a
#     a is disconnected; run() raised a connection error
#     b is elected; leader tasks running: a b
#     one lease later; leader tasks running: a b
#     calls of onstopped_leading: 0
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
    kubernetes_asyncio==37.3.0 aiohttp==3.14.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import aiohttp, asyncio, atexit, contextlib, pathlib, secrets, socket, ssl, subprocess, time, urllib.request
from kubernetes_asyncio import client
from kubernetes_asyncio.leaderelection.electionconfig import Config
from kubernetes_asyncio.leaderelection.leaderelection import LeaderElection
from kubernetes_asyncio.leaderelection.resourcelock.leaselock import LeaseLock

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

working, stopped, writers = set(), [], []

async def copy(reader, writer):
    writers.append(writer)
    while data := await reader.read(65536):
        writer.write(data)

async def relay(near_reader, near_writer):
    far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
    await asyncio.gather(copy(near_reader, far_writer), copy(far_reader, near_writer), return_exceptions=True)

async def elect(name, port):
    started = asyncio.Event()

    async def work():
        working.add(name)
        started.set()
        try:
            for _ in range(600):
                await asyncio.sleep(1)
        finally:
            working.remove(name)

    async def on_stopped():
        stopped.append(name)

    settings = client.Configuration(host=f"https://127.0.0.1:{port}", api_key={"BearerToken": f"Bearer {token}"})
    settings.ssl_ca_cert = "apiserver.crt"
    config = Config(LeaseLock("job", "default", name, client.ApiClient(settings)), lease_duration=15,
                    renew_deadline=10, retry_period=2, onstarted_leading=work, onstopped_leading=on_stopped)
    election = asyncio.create_task(LeaderElection(config).run())
    await started.wait()
    print(f"{name} is elected; leader tasks running:", *sorted(working))
    return election

async def main():
    proxy = await asyncio.start_server(relay, "127.0.0.1", 0)
    first = await elect("a", proxy.sockets[0].getsockname()[1])
    proxy.close()
    for writer in writers:
        writer.close()
    try:
        await first
    except aiohttp.ClientConnectionError:
        print("a is disconnected; run() raised a connection error")
    second = await elect("b", port)
    await asyncio.sleep(15)
    print("one lease later; leader tasks running:", *sorted(working))
    print("calls of onstopped_leading:", len(stopped))
    second.cancel()

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='a is elected; leader tasks running: a
a is disconnected; run() raised a connection error
b is elected; leader tasks running: a b
one lease later; leader tasks running: a b
calls of onstopped_leading: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
