"""A Kazoo client that shares a queue and a lock with other processes. Reads one command per line of standard input:

put ITEM · take COUNT · serve · count ROUNDS · plain-put ITEM PRIORITY · plain-get

Prints each item that it consumes, and `counted` when a `count` command completes.
"""

import sys
import time

from kazoo.client import KazooClient


def emit(*words):
    print(*words, flush=True)


def take(queue):
    item = queue.get()
    if not queue.consume():
        raise RuntimeError("the lock on %r was lost" % item)
    emit(item.decode())


def count(lock, file, rounds):
    """Increments the number in `file` once per round, while holding the lock."""
    for _ in range(rounds):
        with lock:
            with open(file) as opened:
                number = int(opened.read())
            # Widen the race window, so that a broken lock loses updates.
            time.sleep(0.001)
            with open(file, "w") as opened:
                opened.write(str(number + 1))
    emit("counted")


def main(hosts, queue_path, lock_path, file):
    client = KazooClient(hosts=hosts, timeout=20.0)
    client.start(timeout=30)
    # Reuse one object per recipe, as applications do. Each object creates its parent znodes only once.
    queue, lock = client.LockingQueue(queue_path), client.Lock(lock_path)
    plain = client.Queue(queue_path + "-plain")
    for line in sys.stdin:
        command, *words = line.split()
        if command == "put":
            queue.put(words[0].encode())
        elif command == "take":
            for _ in range(int(words[0])):
                take(queue)
        elif command == "serve":
            while True:
                take(queue)
        elif command == "count":
            count(lock, file, int(words[0]))
        elif command == "plain-put":
            plain.put(words[0].encode(), int(words[1]))
            emit("put")
        elif command == "plain-get":
            emit(plain.get().decode())


main(*sys.argv[1:])
