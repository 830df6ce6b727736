#!/usr/bin/env bash
# dyndbmutex 0.4.0 (PyPI) on the DynamoDB emulator of moto 5.2.7: while DynamoDB throttles writes, `lock()` returns True
# for a lock that another client holds. Both clients then consider themselves the holder of the mutex.
#
# The library catches every `ClientError` of its conditional write, and reports a failure only for a failed condition.
# It creates its table with a capacity of two writes per second, and each `lock()` writes twice. The emulator has no
# capacity limit, so this script returns DynamoDB's throttling error until boto3 has used up its default retries. The
# control case has no throttling. Observed on 2026-12-31:
#
#     not throttled: b.lock() returns False; is_locked: a True, b False; holder in the table: a
#     throttled: b.lock() returns True; is_locked: a True, b True; holder in the table: a
#
# Needs Linux and python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --target packages \
    dyndbmutex==0.4.0 boto3==1.45.10 "moto[dynamodb]==5.2.7" flask==3.1.3 flask-cors==6.0.5 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import json, os, threading
from dyndbmutex.dyndbmutex import DynamoDbMutex
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response

emulator, throttled = DomainDispatcherApplication(create_backend_app), False

def limited(environ, start_response):
    if throttled and environ["HTTP_X_AMZ_TARGET"].endswith(".PutItem"):
        Request(environ).get_data()
        error = {"__type": "com.amazonaws.dynamodb.v20120810#ProvisionedThroughputExceededException"}
        return Response(json.dumps(error), 400, content_type="application/x-amz-json-1.0")(environ, start_response)
    return emulator(environ, start_response)

server = make_server("127.0.0.1", 0, limited, threaded=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.port}", AWS_DEFAULT_REGION="us-west-2",
                  AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test")
a, b = (DynamoDbMutex("job", holder=name, timeoutms=3_600_000) for name in "ab")
assert a.lock()
for label, throttled in [("not throttled", False), ("throttled", True)]:
    print(f"{label}: b.lock() returns {b.lock()}; is_locked: a {a.is_locked()}, b {b.is_locked()};",
          "holder in the table:", a.get_raw_lock()["Item"]["holder"])
PYTHON
) || { cat log; exit 1; }
expected='not throttled: b.lock() returns False; is_locked: a True, b False; holder in the table: a
throttled: b.lock() returns True; is_locked: a True, b True; holder in the table: a'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
