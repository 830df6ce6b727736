#!/usr/bin/env bash
# consensual 0.2.3 (PyPI): after three changes of leader, two nodes have applied different commands at the same position
# of the log. The library states that it implements section 5 of the Raft paper, which rules this out.
#
# A leader commits every entry that a majority has stored, including entries of earlier terms. Section 5.4.2 forbids
# that, because a node with a later term in its log can still win an election and replace such an entry. The script
# follows figure 8 of the paper with three nodes. It only drops messages, and the random seed fixes the election
# timeouts. Observed on 2026-12-30:
#
#     a has logged 1, b has logged 2 in a later term: a=[] b=[] c=[]
#     a is elected again and replicates to c: a=[1] b=[] c=[1]
#     b is elected again and replicates to c: a=[1] b=[2] c=[1]
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    consensual==0.2.3 reprit==0.9.0 yarl==1.25.1 multidict==7.3.0 propcache==0.5.4 idna==3.22 \
    typing-extensions==4.16.0
seen=$(PYTHONHASHSEED=0 PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import asyncio, random, selectors
from consensual.raft import MessageKind, Node, ReceiverUnavailable, communication
from yarl import URL

class Clock(selectors.DefaultSelector):
    """Advances a simulated clock instead of waiting, so that the load of the machine cannot cause an election."""
    now = 0

    def select(self, timeout):
        self.now += timeout
        return []

class Loop(asyncio.SelectorEventLoop):
    def time(self):
        return clock.now

    def run_in_executor(self, executor, function, *arguments):
        """Applies commands at once, because a thread would not keep up with the simulated clock."""
        function(*arguments)

class Sender(communication.Sender):
    async def send(self, *, kind, message, url):
        if not deliver(self.name, names[url], kind):
            raise ReceiverUnavailable(url)
        return await super().send(kind=kind, message=message, url=url)

async def elect(candidate):
    """Delivers only the candidate's vote requests to c, until the candidate starts to replicate."""
    global deliver
    elected = asyncio.Event()

    def deliver(source, target, kind):
        if source == candidate and kind is MessageKind.SYNC:
            elected.set()
        return (source, target, kind) == (candidate, "c", MessageKind.VOTE)

    await elected.wait()

async def connect(*group, candidate=None):
    """Delivers the messages within the group for one minute, except for vote requests of other candidates."""
    global deliver

    def deliver(source, target, kind):
        return source in group and target in group and (kind is not MessageKind.VOTE or source == candidate)

    await asyncio.sleep(60)

async def main():
    network, nodes, applied = {}, {}, {name: [] for name in "abc"}
    for url, name in names.items():
        sender = Sender([url], network)
        sender.name = name
        nodes[name] = Node.from_url(url, heartbeat=1, processors={"append": applied[name].append}, sender=sender)
        communication.Receiver(nodes[name], network).start()

    def report(label):
        print(f"{label}:", *(f"{name}={commands}" for name, commands in applied.items()))

    assert await nodes["a"].solo() is None
    assert await nodes["a"].attach_nodes([nodes["b"].url, nodes["c"].url]) is None
    await connect("a", "b", "c")
    assert await nodes["a"].enqueue("append", 1) is None
    await elect("b")
    assert await nodes["b"].enqueue("append", 2) is None
    report("a has logged 1, b has logged 2 in a later term")
    await connect("a", "c", candidate="a")
    report("a is elected again and replicates to c")
    await connect("b", "c", candidate="b")
    report("b is elected again and replicates to c")

random.seed(2)
names = {URL(f"http://127.0.0.1:{port}"): name for port, name in enumerate("abc", 7000)}
clock = Clock()
Loop(clock).run_until_complete(main())
PYTHON
) || { cat log; exit 1; }
expected='a has logged 1, b has logged 2 in a later term: a=[] b=[] c=[]
a is elected again and replicates to c: a=[1] b=[] c=[1]
b is elected again and replicates to c: a=[1] b=[2] c=[1]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
