"""Exercises Kazoo's locks, election, barriers, queues, counter, party and watches with two clients.

Prints one line per result, omitting values that vary between runs (times, session ids, names with UUIDs).
"""

import re
import sys
import threading

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError, NotEmptyError
from kazoo.security import make_digest_acl

TIMEOUT = 30
# Optional arguments after the hosts: the CA file, and a file with the client's certificate and key.
TLS = dict(use_ssl=True, ca=sys.argv[2], certfile=sys.argv[3], keyfile=sys.argv[3]) if len(sys.argv) > 2 else {}


def emit(*words):
    print(*words, flush=True)


def connect(hosts, **options):
    client = KazooClient(hosts=hosts, timeout=20.0, **TLS, **options)
    client.start(timeout=TIMEOUT)
    return client


def in_background(work):
    results = []
    thread = threading.Thread(target=lambda: results.append(work()))
    thread.start()

    def result():
        thread.join(TIMEOUT)
        return results[0]

    return result


def expect_error(error, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except error:
        emit(error.__name__)
    else:
        emit("no error")


def nodes(one):
    emit("# nodes")
    emit(one.create("/deep/er/node", b"data", makepath=True))
    emit(one.create("/deep/s-", sequence=True))
    emit(one.create("/deep/e-", ephemeral=True, sequence=True))
    data, stat = one.get("/deep/er/node")
    emit(data.decode(), stat.version, stat.dataLength, stat.numChildren)
    emit("version", one.set("/deep/er/node", b"more", version=0).version)
    expect_error(BadVersionError, one.set, "/deep/er/node", b"never", version=0)
    expect_error(NodeExistsError, one.create, "/deep")
    expect_error(NoNodeError, one.get, "/absent")
    expect_error(NotEmptyError, one.delete, "/deep")
    emit(sorted(one.get_children("/deep")))
    one.delete("/deep", recursive=True)
    emit("exists", one.exists("/deep") is not None)
    path, stat = one.create("/with-stat", b"12345", include_data=True)
    emit(path, stat.dataLength)


def transaction(one):
    emit("# transaction")
    transaction = one.transaction()
    transaction.create("/t", b"a")
    transaction.set_data("/t", b"b", version=0)
    transaction.check("/t", 1)
    transaction.delete("/t", 1)
    results = transaction.commit()
    emit(results[0], results[1].version, results[2], results[3])
    failing = one.transaction()
    failing.create("/t")
    failing.check("/absent", 1)
    failing.delete("/absent")
    emit([type(result).__name__ for result in failing.commit()])


def access(one, hosts):
    emit("# access")
    one.create("/secret", b"hidden", acl=[make_digest_acl("me", "word", all=True)])
    expect_error(NoAuthError, one.get, "/secret")
    owner = connect(hosts, auth_data=[("digest", "me:word")])
    emit(owner.get("/secret")[0].decode())
    owner.set_acls("/secret", [make_digest_acl("me", "word", read=True)])
    expect_error(NoAuthError, owner.set, "/secret", b"no")
    emit(owner.get_acls("/secret")[1].aversion)
    close(owner)


def locks(one, two):
    emit("# locks")
    first, second = one.Lock("/lock", "first"), two.Lock("/lock", "second")
    emit("acquired", first.acquire(timeout=TIMEOUT))
    emit("not at once", second.acquire(blocking=False))
    waiting = in_background(lambda: second.acquire(timeout=TIMEOUT))
    while len(first.contenders()) < 2:
        threading.Event().wait(0.01)
    emit(first.contenders())
    first.release()
    emit("handed over", waiting())
    second.release()
    with one.ReadLock("/rw"), two.ReadLock("/rw"):
        emit("two readers")
    with one.Semaphore("/semaphore", max_leases=2), two.Semaphore("/semaphore", max_leases=2):
        emit("two leases", one.Semaphore("/semaphore", max_leases=2).acquire(blocking=False))


def election(one, two):
    emit("# election")
    leading, end = threading.Event(), threading.Event()

    def lead():
        leading.set()
        end.wait(TIMEOUT)

    first = in_background(lambda: one.Election("/election", "first").run(lead))
    emit("leads", leading.wait(TIMEOUT))
    over = threading.Event()
    second = in_background(lambda: two.Election("/election", "second").run(over.set))
    other = two.Election("/election")
    while len(other.contenders()) < 2:
        threading.Event().wait(0.01)
    emit(other.contenders())
    end.set()
    emit("handed over", over.wait(TIMEOUT))
    first(), second()


def barriers(one, two):
    emit("# barriers")
    barrier = one.Barrier("/barrier")
    barrier.create()
    waiting = in_background(lambda: two.Barrier("/barrier").wait(TIMEOUT))
    barrier.remove()
    emit("lifted", waiting())
    here, there = one.DoubleBarrier("/double", 2), two.DoubleBarrier("/double", 2)
    other = in_background(lambda: (there.enter(), there.leave()))
    here.enter()
    emit("entered", here.participating)
    here.leave()
    other()
    emit("left", here.participating)


def queues(one, two):
    emit("# queues")
    queue = one.Queue("/queue")
    for item, priority in ((b"later", 200), (b"first", 1), (b"last", 300)):
        queue.put(item, priority=priority)
    other = two.Queue("/queue")
    emit(*[other.get().decode() for _ in range(3)], other.get())
    locking = one.LockingQueue("/locking")
    locking.put_all([b"a", b"b"])
    taker = two.LockingQueue("/locking")
    emit(taker.get(timeout=TIMEOUT).decode(), taker.consume(), len(locking))


def counter_and_party(one, two):
    emit("# counter and party")
    counter = one.Counter("/counter", default=5)
    counter += 3
    other = two.Counter("/counter", default=5)
    other -= 1
    emit(counter.value)
    parties = [client.Party("/party", name) for client, name in ((one, "one"), (two, "two"))]
    for party in parties:
        party.join()
    emit(sorted(parties[0]), len(parties[1]))
    parties[1].leave()
    emit(sorted(parties[0]))


def watches(one, two):
    emit("# watches")
    seen, children = [], []
    changed = threading.Condition()
    one.create("/watched", b"0")

    def note(log, value):
        with changed:
            log.append(value)
            changed.notify()

    def until(log, value):
        with changed:
            changed.wait_for(lambda: log and log[-1] == value, TIMEOUT)

    one.DataWatch("/watched")(lambda data, stat: note(seen, data))
    one.ChildrenWatch("/watched")(lambda names: note(children, sorted(names)))
    until(seen, b"0"), until(children, [])
    two.set("/watched", b"1")
    until(seen, b"1")
    two.create("/watched/a")
    until(children, ["a"])
    two.delete("/watched/a")
    until(children, [])
    two.delete("/watched")
    until(seen, None)
    emit(seen, children)


def close(client):
    client.stop()
    client.close()


def main(hosts):
    setup = connect(hosts)
    setup.ensure_path("/kazoo")
    emit("version", bool(re.match(r"\d", ".".join(map(str, setup.server_version())))))
    close(setup)
    hosts += "/kazoo"
    one, two = connect(hosts), connect(hosts)
    nodes(one)
    transaction(one)
    access(one, hosts)
    locks(one, two)
    election(one, two)
    barriers(one, two)
    queues(one, two)
    counter_and_party(one, two)
    watches(one, two)
    close(one)
    close(two)
    emit("closed")


main(sys.argv[1])
