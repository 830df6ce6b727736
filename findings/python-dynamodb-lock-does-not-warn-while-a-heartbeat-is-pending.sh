#!/usr/bin/env bash
# python_dynamodb_lock 0.9.1 (PyPI) on the DynamoDB emulator of moto 5.2.7: a holder whose heartbeat is delayed gets no
# `LOCK_IN_DANGER` callback, and another client takes the lock. The callback is documented to come after `safe_period`
# (20 s) without a heartbeat, so that the holder can stop before its lease (30 s) ends. The takeover and
# `LOCK_STOLEN` are documented; the missing warning is not.
#
# A separate thread checks that period, but it needs the mutex that the heartbeat thread holds during its request, and
# boto3 waits 60 s for each reply by default. A second holder behind the same delay has a timeout of 2 s and no retries,
# and is warned in time. Observed on 2026-12-30:
#
#     short timeout: callbacks before another client took the lock: LOCK_IN_DANGER
#     default timeout: callbacks before another client took the lock: none
#     default timeout: callbacks after the delay: LOCK_STOLEN
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    python_dynamodb_lock==0.9.1 boto3==1.45.10 "moto[dynamodb]==5.2.7" flask==3.1.3 flask-cors==6.0.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import boto3, datetime, threading, time
from botocore.config import Config
from concurrent.futures import ThreadPoolExecutor
from moto.server import DomainDispatcherApplication, create_backend_app
from python_dynamodb_lock.python_dynamodb_lock import DynamoDBLockClient
from werkzeug.serving import make_server

emulator, connected = DomainDispatcherApplication(create_backend_app), threading.Event()

def delayed(environ, start_response):
    connected.wait()
    return emulator(environ, start_response)

def connect(application, config=None):
    server = make_server("127.0.0.1", 0, application, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return boto3.resource("dynamodb", endpoint_url=f"http://127.0.0.1:{server.port}", region_name="us-east-1",
                          aws_access_key_id="test", aws_secret_access_key="test", config=config)

direct = connect(emulator)
DynamoDBLockClient.create_dynamodb_table(direct.meta.client)
connected.set()
configs = {"default timeout": None, "short timeout": Config(read_timeout=2, retries={"total_max_attempts": 1})}
calls = {name: [] for name in configs}
for name, config in configs.items():
    holder = DynamoDBLockClient(connect(delayed, config))
    holder.acquire_lock(name, app_callback=lambda code, lock: calls[lock.partition_key].append(code))
connected.clear()
successor = DynamoDBLockClient(direct)

def take_over(name):
    successor.acquire_lock(name, retry_timeout=datetime.timedelta(seconds=120))
    return f"{name}: callbacks before another client took the lock: {' '.join(calls[name]) or 'none'}"

print(*ThreadPoolExecutor().map(take_over, reversed(configs)), sep="\n")
connected.set()
while not calls["default timeout"]:
    time.sleep(0.1)
print("default timeout: callbacks after the delay:", *calls["default timeout"])
PYTHON
) || { cat log; exit 1; }
expected='short timeout: callbacks before another client took the lock: LOCK_IN_DANGER
default timeout: callbacks before another client took the lock: none
default timeout: callbacks after the delay: LOCK_STOLEN'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
