#!/usr/bin/env bash
# dynamo-dlm 2.1.0 (PyPI) on the DynamoDB emulator of moto 5.2.7: after `acquire` with `wait_forever=False` has failed
# once, the same object cannot acquire the lock, even when the lock is free, until it calls `release` for the lock that
# it never held. The package describes its lock as similar to `threading.Lock`, where a failed attempt changes nothing.
#
# `acquire` stores its release code before it writes to the table, and keeps the code if the write is refused. Later
# calls treat that code as proof of ownership. They raise the same exception class as contention does, so a loop that
# retries on `LockNotAcquiredError` never succeeds. The control case is a new object. Observed on 2026-12-31:
#
#     taken lock: LockNotAcquiredError; requests sent: 1
#     items in the table after the release: 0
#     free lock, same object: LockNotAcquiredError; requests sent: 0
#     free lock, new object: acquired; requests sent: 1
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    dynamo-dlm==2.1.0 backoff==2.2.1 boto3==1.45.10 "moto[dynamodb]==5.2.7" flask==3.1.3 flask-cors==6.0.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import boto3, os, threading
from dynamo_dlm import DynamoDbLock, LockNotAcquiredError
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server

emulator, requests = DomainDispatcherApplication(create_backend_app), []

def counted(environ, start_response):
    requests.append(environ["HTTP_X_AMZ_TARGET"])
    return emulator(environ, start_response)

server = make_server("127.0.0.1", 0, counted, threaded=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.port}", AWS_DEFAULT_REGION="us-west-2",
                  AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test")
table = boto3.resource("dynamodb").create_table(
    TableName="dynamo_dlm_locks", BillingMode="PAY_PER_REQUEST",
    KeySchema=[{"AttributeName": "resource_id", "KeyType": "HASH"},
               {"AttributeName": "concurrency_id", "KeyType": "RANGE"}],
    AttributeDefinitions=[{"AttributeName": "resource_id", "AttributeType": "S"},
                          {"AttributeName": "concurrency_id", "AttributeType": "N"}])

def attempt(label, lock):
    requests.clear()
    try:
        lock.acquire()
        result = "acquired"
    except LockNotAcquiredError as error:
        result = type(error).__name__
    print(f"{label}: {result}; requests sent: {len(requests)}")

holder, retrying, fresh = (DynamoDbLock("job", duration=3600, wait_forever=False) for _ in range(3))
holder.acquire()
attempt("taken lock", retrying)
holder.release()
print("items in the table after the release:", table.scan()["Count"])
attempt("free lock, same object", retrying)
attempt("free lock, new object", fresh)
PYTHON
) || { cat log; exit 1; }
expected='taken lock: LockNotAcquiredError; requests sent: 1
items in the table after the release: 0
free lock, same object: LockNotAcquiredError; requests sent: 0
free lock, new object: acquired; requests sent: 1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
