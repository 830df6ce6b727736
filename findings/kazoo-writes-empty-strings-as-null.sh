#!/usr/bin/env bash
# Kazoo 2.10.0 (PyPI) serializes an empty string as null: a length of -1 and no bytes. ZooKeeper's own clients write a
# length of 0.
#
# A server that treats null as an error therefore rejects Kazoo's CREATOR_ALL_ACL, whose id is the empty string.
# Observed on 2026-12-21:
#
#     kazoo 2.10.0: write_string("") = ff ff ff ff
#     kazoo 2.10.0: the id of CREATOR_ALL_ACL = ""
#
# Needs python3 with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet --disable-pip-version-check kazoo==2.10.0
seen=$("$folder/venv/bin/python" - <<'PYTHON'
import kazoo.version
from kazoo.protocol.serialization import write_string
from kazoo.security import CREATOR_ALL_ACL

name = "kazoo " + kazoo.version.__version__
print(f'{name}: write_string("") = {write_string("").hex(" ")}')
print(f'{name}: the id of CREATOR_ALL_ACL = "{CREATOR_ALL_ACL[0].id.id}"')
PYTHON
)
expected='kazoo 2.10.0: write_string("") = ff ff ff ff
kazoo 2.10.0: the id of CREATOR_ALL_ACL = ""'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
