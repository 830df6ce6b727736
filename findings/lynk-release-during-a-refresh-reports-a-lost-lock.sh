#!/usr/bin/env bash
# lynk 0.3.1 (PyPI) on the DynamoDB emulator of moto 5.2.7: if a `with` block ends while the automatic refresh waits for
# its reply, the release raises `LockLostError` and leaves the lock in the table. That error is meant for a lock that
# another client has taken, but this script has only one client.
#
# Each refresh writes a new version number, and the client records that number when the reply arrives. `release` does
# not wait for the refresh thread, so its conditional delete uses the previous number. The script delays one reply to
# make the order certain. In the control case the block ends after the refresh. Observed on 2026-12-31:
#
#     after a refresh: released; still in the table: False
#     during a refresh: LockLostError; still in the table: True
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    lynk==0.3.1 boto3==1.45.10 "moto[dynamodb]==5.2.7" flask==3.1.3 flask-cors==6.0.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import boto3, os, threading, time
from lynk.exceptions import LockLostError
from lynk.session import Session
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server

emulator = DomainDispatcherApplication(create_backend_app)
applied, may_reply = threading.Event(), threading.Event()

def delayed(environ, start_response):
    reply = list(emulator(environ, start_response))
    if environ["HTTP_X_AMZ_TARGET"].endswith(".UpdateItem"):
        applied.set()
        may_reply.wait()
    return reply

server = make_server("127.0.0.1", 0, delayed, threaded=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.port}", AWS_DEFAULT_REGION="us-west-2",
                  AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test")
table = boto3.resource("dynamodb").create_table(
    TableName="locks", BillingMode="PAY_PER_REQUEST", KeySchema=[{"AttributeName": "lockKey", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "lockKey", "AttributeType": "S"}])

for name in ["after", "during"]:
    applied.clear()
    may_reply.clear()
    lock = Session("locks").create_lock(name)
    try:
        with lock():
            assert applied.wait(120)
            if name == "after":
                # The next refresh starts 15 seconds after this reply.
                may_reply.set()
                time.sleep(7)
        result = "released"
    except LockLostError as error:
        result = type(error).__name__
    may_reply.set()
    print(f"{name} a refresh: {result}; still in the table:", "Item" in table.get_item(Key={"lockKey": name}))
PYTHON
) || { cat log; exit 1; }
expected='after a refresh: released; still in the table: False
during a refresh: LockLostError; still in the table: True'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
