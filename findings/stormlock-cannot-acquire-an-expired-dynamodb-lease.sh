#!/usr/bin/env bash
# Stormlock 0.4.1 (PyPI) on the DynamoDB emulator of moto 5.2.7: after a lease has expired, `current` reports that the
# lock is free, but `acquire` raises `LockHeldException`. The lock of a dead holder stays unavailable until its item is
# deleted from the table.
#
# The backend joins two boto3 conditions with Python's `or` instead of `|`, so the expiry condition is never sent. The
# script prints the condition of the request to show that the emulator is not the cause. In the control case the holder
# releases its lease. Observed on 2026-12-31:
#
#     released lease: current is None; acquire succeeds
#     expired lease: current is None; acquire raises LockHeldException
#     condition sent: attribute_not_exists(#n0)
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    stormlock==0.4.1 boto3==1.45.10 "moto[dynamodb]==5.2.7" >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import boto3, json, os, time
from datetime import timedelta
from moto import mock_aws
from stormlock.backend import LockHeldException
from stormlock.backends.dynamodb import DynamoDB
from stormlock.lock import StormLock

os.environ["AWS_DEFAULT_REGION"] = "us-west-2"
mock_aws().start()
boto3.resource("dynamodb").create_table(
    TableName="stormlock", BillingMode="PAY_PER_REQUEST",
    KeySchema=[{"AttributeName": "resource", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "resource", "AttributeType": "S"}])
backend, requests = DynamoDB(), []
backend._table.meta.client.meta.events.register(
    "before-call.dynamodb.PutItem", lambda params, **_: requests.append(json.loads(params["body"])))

for case in ("released", "expired"):
    first, second = (StormLock(backend, case, name, timedelta(seconds=1)) for name in "ab")
    lease = first.acquire()
    if case == "released":
        first.release(lease)
    time.sleep(3)
    current = second.current()
    try:
        second.acquire()
        result = "succeeds"
    except LockHeldException:
        result = "raises LockHeldException"
    print(f"{case} lease: current is {current}; acquire {result}")
print("condition sent:", requests[-1]["ConditionExpression"])
PYTHON
) || { cat log; exit 1; }
expected='released lease: current is None; acquire succeeds
expired lease: current is None; acquire raises LockHeldException
condition sent: attribute_not_exists(#n0)'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
