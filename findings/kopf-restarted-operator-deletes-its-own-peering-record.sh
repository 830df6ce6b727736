#!/usr/bin/env bash
# kopf 1.45.2 (PyPI) on kube-apiserver 1.34.3: an operator that is killed, and restarts with the same `POD_ID` after its
# old record has expired, can delete its own new peering record. Until its next keep-alive, an operator with a lower
# priority does not pause, and both handle the same objects. Peering is documented to leave only the operator with the
# highest priority active.
#
# At startup one task writes the keep-alive, while another task reads the peering object and deletes the expired
# records, including the one from before the restart. That deletion has no precondition. A proxy makes the order
# certain: read, keep-alive, deletion. The `lifetime` is 20 seconds before the restart and an hour after it; with the
# default, the next keep-alive follows within a minute. The control case restarts with a new `POD_ID`. Observed on
# 2026-12-31:
#
#     new-id: priorities in the peering object: [0, 100]; priorities that handle a new object: [100]
#     same-id: priorities in the peering object: [0]; priorities that handle a new object: [0, 100]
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
    kopf==1.45.2 aiohttp==3.14.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, atexit, contextlib, os, pathlib, secrets, socket, ssl, subprocess, sys, time, urllib.request
from aiohttp import ClientSession, ClientTimeout, web

def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]

def spawn(*command, **variables):
    process = subprocess.Popen(command, stdout=2, env={**os.environ, **variables})
    atexit.register(lambda: (process.kill(), process.wait()))
    return process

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

pathlib.Path("handlers.py").write_text("""
import kopf, os, pathlib

@kopf.on.login()
def login(**_):
    return kopf.ConnectionInfo(server=os.environ["PROXY"])

@kopf.on.startup()
def configure(settings, **_):
    settings.peering.lifetime = int(os.environ["LIFETIME"])

@kopf.on.event("configmaps")
def handle(namespace, **_):
    pathlib.Path(f"handled.{namespace}.{os.environ['PRIORITY']}").touch()
""")

async def main():
    api = ClientSession(f"https://127.0.0.1:{port}", headers={"Authorization": f"Bearer {token}"},
                        timeout=ClientTimeout())
    tls, proxy_port, order = ssl.create_default_context(cafile="apiserver.crt"), free_port(), None

    async def forward(request):
        body, step = await request.read(), None
        if order and request.method == "PATCH":
            step = "keep-alive" if b"lastseen" in body else "deletion"
            order[f"{step} received"].set()
            await order["deletion received" if step == "keep-alive" else "keep-alive applied"].wait()
        headers = {"Content-Type": request.headers.get("Content-Type", "application/json")}
        async with api.request(request.method, request.path_qs, data=body, headers=headers, ssl=tls) as upstream:
            if step:
                order[f"{step} applied"].set()
            response = web.StreamResponse(status=upstream.status, headers={"Content-Type": upstream.content_type})
            await response.prepare(request)
            async for chunk in upstream.content.iter_any():
                await response.write(chunk)
            return response

    runner = web.ServerRunner(web.Server(forward))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", proxy_port).start()

    async def create(path, name, **fields):
        # A custom resource is not served until shortly after its definition has been created.
        while (reply := await api.post(path, json={"metadata": {"name": name}, **fields}, ssl=tls)).status == 404:
            await asyncio.sleep(0.5)
        reply.raise_for_status()

    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    await create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "kopfpeerings.kopf.dev", spec={
        "group": "kopf.dev", "scope": "Namespaced", "names": {"kind": "KopfPeering", "plural": "kopfpeerings"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]})

    for case, restarted_id in [("new-id", "pod-b"), ("same-id", "pod-a")]:
        peerings, order = f"/apis/kopf.dev/v1/namespaces/{case}/kopfpeerings", None
        await create("/api/v1/namespaces", case)
        await create(peerings, "default", apiVersion="kopf.dev/v1", kind="KopfPeering")

        def start(pod, priority, lifetime):
            return spawn(sys.executable, "-m", "kopf", "run", "handlers.py", f"--namespace={case}", "--peering=default",
                         f"--priority={priority}", POD_ID=pod, PRIORITY=str(priority), LIFETIME=str(lifetime),
                         PROXY=f"http://127.0.0.1:{proxy_port}")

        async def priorities():
            peering = await (await api.get(f"{peerings}/default", ssl=tls)).json()
            return sorted(peer["priority"] for peer in peering.get("status", {}).values())

        def handlers():
            return sorted(int(path.suffix[1:]) for path in pathlib.Path().glob(f"handled.{case}.*"))

        killed = start("pod-a", 100, 20)
        while not await priorities():
            await asyncio.sleep(0.2)
        killed.kill()
        await asyncio.sleep(22)
        order = {f"{step} {state}": asyncio.Event()
                 for step in ["keep-alive", "deletion"] for state in ["received", "applied"]}
        operators = [start(restarted_id, 100, 3600)]
        await order["deletion applied"].wait()
        operators.append(start("standby", 0, 3600))
        while 0 not in await priorities():
            await asyncio.sleep(0.2)
        await create(f"/api/v1/namespaces/{case}/configmaps", "work")
        deadline = time.monotonic() + 30
        while len(handlers()) < 2 and time.monotonic() < deadline:
            await asyncio.sleep(0.2)
        print(f"{case}: priorities in the peering object: {await priorities()};",
              f"priorities that handle a new object: {handlers()}")
        for operator in operators:
            operator.kill()

asyncio.run(main())
PYTHON
) || { cat log; exit 1; }
expected='new-id: priorities in the peering object: [0, 100]; priorities that handle a new object: [100]
same-id: priorities in the peering object: [0]; priorities that handle a new object: [0, 100]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
