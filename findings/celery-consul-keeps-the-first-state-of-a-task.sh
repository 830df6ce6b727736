#!/usr/bin/env bash
# Celery 5.7.0 (PyPI) with its experimental Consul result backend, on Consul 1.7.3 (conda-forge): only the first state
# of a task is stored. If a task reports its progress, or `task_track_started` is set, the result is discarded without
# an error, and the task never becomes ready.
#
# The backend creates a new Consul session for each write, and writes by acquiring the key with that session. The
# session of the first write still holds the key, so Consul returns false, and Celery ignores that. The control case
# writes only its result. Observed on 2026-12-30:
#
#     plain: returned 42; stored state SUCCESS, stored result 42, ready True
#     with_progress: returned 42; stored state PROGRESS, stored result 50%, ready False
#     tracked: returned 42; stored state STARTED, ready False
#
# Needs Linux on amd64, python3 with pip, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/server" --channel conda-forge consul=1.7.3 >log 2>&1 || { cat log; exit 1; }
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-warn-conflicts --target packages \
    celery==5.7.0 python-consul2==0.1.5
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, contextlib, json, socket, subprocess, time
import consul
from celery import Celery, signals
from celery.contrib.testing.worker import start_worker
from queue import Queue

with contextlib.ExitStack() as stack:
    ports = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
             for name in ["http", "server", "serf_lan"]}
with open("agent.json", "w") as file:
    json.dump({"ports": {**ports, "dns": -1, "grpc": -1, "serf_wan": -1}, "disable_update_check": True}, file)
agent = ["server/bin/consul", "agent", "-dev", "-bind=127.0.0.1", "-node=test", "-config-file=agent.json"]
atexit.register(subprocess.Popen(agent, stdout=2).kill)
client = consul.Consul("127.0.0.1", ports["http"])
while True:
    with contextlib.suppress(OSError, consul.ConsulException):
        client.session.destroy(client.session.create())
        break
    time.sleep(0.2)

app = Celery("demo", broker="memory://", backend=f"consul://127.0.0.1:{ports['http']}/")

@app.task
def plain():
    return 42

@app.task(bind=True)
def with_progress(self):
    self.update_state(state="PROGRESS", meta="50%")
    return 42

@app.task(track_started=True)
def tracked():
    return 42

# The worker sends this signal after it has stored the result.
finished = Queue()
signals.task_postrun.connect(lambda retval, **_: finished.put(retval), weak=False)
with start_worker(app, perform_ping_check=False, shutdown_timeout=120):
    for task in (plain, with_progress, tracked):
        handle = task.delay()
        returned = finished.get(timeout=120)
        # The data of the STARTED state is a host name and a process ID, which differ between runs.
        result = "" if handle.state == "STARTED" else f"stored result {handle.result}, "
        print(f"{task.__name__}: returned {returned}; stored state {handle.state}, {result}ready {handle.ready()}")
PYTHON
) || { cat log; exit 1; }
expected='plain: returned 42; stored state SUCCESS, stored result 42, ready True
with_progress: returned 42; stored state PROGRESS, stored result 50%, ready False
tracked: returned 42; stored state STARTED, ready False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
