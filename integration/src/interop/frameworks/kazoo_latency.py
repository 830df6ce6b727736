"""Measures how long Kazoo waits for writes to a znode that it watches, and for pipelined writes.

Arguments: the hosts, and for TLS the CA file and a file with the client's certificate and key.
Prints the name of each workload and its slowest call in milliseconds. A workload stops after a call of over a second.
"""

import sys
import threading
import time

from kazoo.client import KazooClient

WRITES = 1000
PIPELINE_DEPTH = 50
TLS = dict(use_ssl=True, ca=sys.argv[2], certfile=sys.argv[3], keyfile=sys.argv[3]) if len(sys.argv) > 2 else {}


def watched_write():
    fired = threading.Event()
    client.get("/latency", watch=lambda event: fired.set())
    client.set("/latency", b"watched")
    assert fired.wait(30)


def pipelined_writes():
    for reply in [client.set_async("/latency", b"pipelined") for _ in range(PIPELINE_DEPTH)]:
        reply.get(timeout=30)


def measure(name, rounds, work):
    slowest = 0
    for _ in range(rounds):
        start = time.monotonic()
        work()
        slowest = max(slowest, time.monotonic() - start)
        if slowest > 1:
            break
    print(name, int(slowest * 1000), flush=True)


client = KazooClient(hosts=sys.argv[1], timeout=10.0, **TLS)
client.start(timeout=30)
client.ensure_path("/latency")
measure("watched", WRITES, watched_write)
measure("pipelined", WRITES // PIPELINE_DEPTH, pipelined_writes)
client.stop()
