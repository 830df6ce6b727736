#!/usr/bin/env bash
# GigQ 0.5.1 (PyPI): after `clear_completed`, a worker runs a job whose dependency was cancelled and never ran. The
# user guide (docs/user-guide/defining-jobs.md) says that a job only runs after its dependencies have completed
# successfully. If the dependency did complete, the cleanup replaces its entry in `parent_results` with None.
#
# The cleanup deletes completed and cancelled jobs even if a pending job depends on them. The worker only counts the
# unfinished dependencies that still have a row, so a deleted one counts as completed. Here `deploy` depends on `build`.
# Observed on 2027-01-04:
#
#     build cancelled, no cleanup: deploy is pending
#     build cancelled, cleanup: deploy is completed with the input None
#     build completed, no cleanup: deploy is completed with the input artifact
#     build completed, cleanup: deploy is completed with the input None
#
# Needs python3 (3.11) with pip. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    gigq==0.5.1 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
from gigq import Job, JobQueue, Worker, Workflow

def build():
    return "artifact"

def deploy(parent_results):
    return list(parent_results.values())

for outcome in "cancelled", "completed":
    for cleanup in "no cleanup", "cleanup":
        path = f"{outcome}-{cleanup}.db"
        queue, worker, workflow = JobQueue(path), Worker(path), Workflow("release")
        parent = workflow.add_job(Job("build", build))
        child = workflow.add_job(Job("deploy", deploy), depends_on=[parent])
        workflow.submit_all(queue)
        assert queue.cancel(parent.id) if outcome == "cancelled" else worker.process_one()
        assert queue.get_status(parent.id)["status"] == outcome
        if cleanup == "cleanup":
            assert queue.clear_completed() == 1
        worker.process_one()
        status = queue.get_status(child.id)
        inputs = f" with the input {status['result'][0]}" if status["result"] else ""
        print(f"build {outcome}, {cleanup}: deploy is {status['status']}{inputs}")
PYTHON
) || { cat log; exit 1; }
expected='build cancelled, no cleanup: deploy is pending
build cancelled, cleanup: deploy is completed with the input None
build completed, no cleanup: deploy is completed with the input artifact
build completed, cleanup: deploy is completed with the input None'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
