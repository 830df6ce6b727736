#!/usr/bin/env bash
# ionbus-fast-persist 1.0.3.2 (PyPI): if the write-ahead log rotates during a background flush to DuckDB, the flush also
# deletes the segment that it has not stored. After a crash, records that `store` has synced and acknowledged are absent
# from the middle of the history. The docstring of the cleanup says that it removes segments that have been persisted.
#
# The flush stores the records that were pending when it began, but then deletes every segment except the current one.
# Each segment here holds 10 records. A logging filter fixes the order of events: it pauses the first flush until the
# writer has finished, and kills the process before or after the cleanup. The control cases crash before the cleanup, or
# do not fill the second segment. Observed on 2027-01-04:
#
#     25 records, crash before the cleanup: missing: none
#     19 records, crash after the cleanup: missing: none
#     25 records, crash after the cleanup: missing: 11 12 13 14 15 16 17 18 19 20
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    ionbus-fast-persist==1.0.3.2 ionbus-utils==1.3.4.0 duckdb==2.0.1 cryptography==48.0.0 cffi==2.0.0 pyyaml==6.0.3 \
    pydantic==2.13.4 pydantic-core==2.46.4 annotated-types==0.7.0 typing-inspection==0.4.2 typing-extensions==4.15.0 \
    certifi==2026.5.20 >log 2>&1 ||
    { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import signal, subprocess, sys
from ionbus_fast_persist import WALConfig, WALDuckDBStorage

WRITER = """
import os, signal, sys, threading, time
from ionbus_fast_persist import WALConfig, WALDuckDBStorage
from ionbus_utils.logging_utils import logger

folder, count, crash = sys.argv[1], int(sys.argv[2]), sys.argv[3]
flushing, written = threading.Event(), threading.Event()

def schedule(record):
    message = record.getMessage()
    if message.startswith("Flushed"):
        flushing.set()
        written.wait()
        if crash == "before":
            os.kill(os.getpid(), signal.SIGKILL)
    if message == f"Deleted processed WAL file: wal_{count // 10:06}.jsonl":
        os.kill(os.getpid(), signal.SIGKILL)
    return True

logger.addFilter(schedule)
storage = WALDuckDBStorage("2026-06-01", config=WALConfig(folder, batch_size=10, duckdb_flush_interval_seconds=600))
for number in range(1, count + 1):
    storage.store(str(number), {"value": number}, process_name="writer")
    if number == 10:
        flushing.wait()
written.set()
time.sleep(120)
"""

for count, crash in (25, "before"), (19, "after"), (25, "after"):
    folder = f"{count}-{crash}"
    assert subprocess.run([sys.executable, "-c", WRITER, folder, str(count), crash]).returncode == -signal.SIGKILL
    storage = WALDuckDBStorage("2026-06-01", config=WALConfig(folder, duckdb_flush_interval_seconds=1))
    missing = [key for key in map(str, range(1, count + 1)) if storage.get_key(key) is None]
    storage.close()
    print(f"{count} records, crash {crash} the cleanup: missing:", " ".join(missing) or "none")
PYTHON
) || { cat log; exit 1; }
expected='25 records, crash before the cleanup: missing: none
19 records, crash after the cleanup: missing: none
25 records, crash after the cleanup: missing: 11 12 13 14 15 16 17 18 19 20'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
