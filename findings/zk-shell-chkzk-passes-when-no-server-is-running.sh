#!/usr/bin/env bash
# zk-shell 1.3.4 (PyPI): `chkzk`, the consistency check for an ensemble, prints "passed" when none of the servers is
# running.
#
# The command records -1 for every value that it cannot fetch, and then only looks for values that differ from the others.
# This script checks three loopback ports that refuse connections. Observed on 2026-12-28:
#
#     zk-shell 1.3.4: chkzk of three stopped servers prints: passed
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages zk-shell==1.3.4 xcmd==0.0.4 kazoo==2.11.0
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import os, re, socket, subprocess, sys

# A socket that is bound but does not listen reserves its port and refuses connections.
sockets = [socket.socket() for _ in range(3)]
for reserved in sockets:
    reserved.bind(("127.0.0.1", 0))
hosts = ",".join("%s:%d" % reserved.getsockname() for reserved in sockets)
result = subprocess.run([sys.executable, "packages/bin/zk-shell", "--run-once", "chkzk " + hosts],
                        env={**os.environ, "HOME": os.getcwd()}, capture_output=True, text=True)
print("zk-shell 1.3.4: chkzk of three stopped servers prints:", re.sub(r"\x1b\[\d+m", "", result.stdout + result.stderr).strip())
PYTHON
) || { cat log; exit 1; }
expected='zk-shell 1.3.4: chkzk of three stopped servers prints: passed'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
