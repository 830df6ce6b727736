#!/usr/bin/env bash
# consulate 0.6.0 (PyPI) on Python 3.8 and Consul 1.7.3 (conda-forge): `consulate run_once LOCK COMMAND` exits with 0
# and prints nothing, but does not run the command, although the lock is free. Its help says that it runs the command
# under a lock, so a scheduler would record a successful job.
#
# The argument parser stores the subcommand and the user's command under the same name, so no subcommand matches. The
# control cases run the same command with `consul lock`, and write a key with consulate. Observed on 2027-01-01:
#
#     consulate kv set: written
#     consul lock: exits with 0; the command ran: True
#     consulate run_once: exits with 0; the command ran: False
#
# Needs Linux on amd64 and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge \
    consul=1.7.3 python=3.8.20 pip >log 2>&1 || { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    consulate==0.6.0 requests==2.32.3 urllib3==2.2.3 idna==3.10 certifi==2024.8.30 \
    charset-normalizer==3.4.0 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 120 env/bin/python - 2>log <<'PYTHON'
import atexit, contextlib, json, os, socket, subprocess, sys, time
import requests

with contextlib.ExitStack() as stack:
    ports = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
             for name in ["http", "server", "serf_lan"]}
with open("agent.json", "w") as file:
    json.dump({"ports": {**ports, "dns": -1, "grpc": -1, "serf_wan": -1}, "disable_update_check": True}, file)
agent = ["env/bin/consul", "agent", "-dev", "-bind=127.0.0.1", "-node=test", "-config-file=agent.json"]
atexit.register(subprocess.Popen(agent, stdout=2).kill)
url = f"http://127.0.0.1:{ports['http']}"
while True:
    with contextlib.suppress(OSError):
        requests.put(f"{url}/v1/session/create").raise_for_status()
        break
    time.sleep(0.2)

def run(label, command, name):
    result = subprocess.run([*command, name, "touch", name], capture_output=True, text=True)
    assert not result.stdout + result.stderr, result
    print(f"{label}: exits with {result.returncode}; the command ran: {os.path.exists(name)}")

consulate = [sys.executable, "packages/bin/consulate", "--api-host=127.0.0.1", f"--api-port={ports['http']}"]
subprocess.run([*consulate, "kv", "set", "control", "written"], check=True)
print("consulate kv set:", requests.get(f"{url}/v1/kv/control?raw").text)
run("consul lock", ["env/bin/consul", "lock", f"-http-addr={url}"], "job-1")
run("consulate run_once", [*consulate, "run_once"], "job-2")
PYTHON
) || { cat log; exit 1; }
expected='consulate kv set: written
consul lock: exits with 0; the command ran: True
consulate run_once: exits with 0; the command ran: False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
