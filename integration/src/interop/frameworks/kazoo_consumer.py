"""The Kazoo side of the queue throughput benchmark.

For each input line `PATH COUNT SECONDS`, takes up to COUNT items and prints `took ITEMS NANOSECONDS`.

Usage: kazoo_consumer.py locking|plain HOSTS
"""

import sys
import time

from kazoo.client import KazooClient


def main(kind, hosts):
    client = KazooClient(hosts=hosts, timeout=60.0)
    client.start(timeout=30)
    for line in sys.stdin:
        path, wanted, seconds = line.split()
        start = time.monotonic()
        queue = client.LockingQueue(path) if kind == "locking" else client.Queue(path)
        taken = 0
        while taken < int(wanted) and time.monotonic() - start < int(seconds):
            if kind == "locking":
                if queue.get(timeout=int(seconds)) is None or not queue.consume():
                    continue
            elif queue.get() is None:
                break
            taken += 1
        print("took", taken, int((time.monotonic() - start) * 1e9), flush=True)


main(*sys.argv[1:])
