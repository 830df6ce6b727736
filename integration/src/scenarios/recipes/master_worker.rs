//! Master and workers: every submitted task gets exactly one result, while masters and workers come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use menagerie_recipes::codec::Text;
use menagerie_recipes::master_worker::{
    AssignedTask, CompletedTask, Handler, Master, TaskClient, TaskFailure, TaskHandle, Worker,
};

use super::prelude::*;
use crate::scenarios::history::HistoryRecorder;

const NAME: &str = "master-worker";
const ROOT: &str = "/master-worker";
const KIND: &str = "echo";
/// The history subject of task submissions. The recorded result is the number in the task's name.
const SUBMIT: &str = "master-worker-submit";
/// The history subject that maps each task to its input, as seen by its submitter and in its result.
const INPUT: &str = "master-worker-input";
/// The history subject that lists awaited tasks. A cancelled wait may have consumed the result without recording it.
const AWAIT: &str = "master-worker-wait";

/// The `master-worker` scenario: actors take turns as master, worker and submitter. No task may be lost or get two
/// results.
#[derive(Debug)]
pub struct MasterWorkerScenario;

/// A task handler that returns the task's input together with an id that differs for each execution.
struct EchoHandler(HistoryRecorder);

#[async_trait]
impl Handler for EchoHandler {
    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
        let (input, execution): (String, _) = (task.decode(&Text)?, self.0.id());
        tokio::time::sleep(Duration::from_millis(execution as u64 % 7 * 20)).await;
        Ok(format!("{input}:{execution}").into())
    }
}

#[async_trait]
impl RecipeScenario for MasterWorkerScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeActor) -> ScenarioResult {
        match actor.random_below(4) {
            0 => actor.cancel_within(1_500, run_master(actor)).await,
            1 => actor.cancel_within(1_500, run_worker(actor)).await,
            2 => submit(actor).await.map(drop),
            _ => actor.cancel_within(1_000, await_twice(actor, submit(actor).await?)).await,
        }
    }

    async fn settle(&self, actor: &RecipeActor) -> ScenarioResult {
        let client = async {
            let task = submit(actor).await?;
            actor.journal.record(AWAIT, HistoryEvent::Invoked { id: task_number(task.name()), value: 0 });
            record_result(actor, &task.await?)?;
            actor.rendezvous(NAME).await;
            Ok(())
        };
        first_of(run_master(actor), first_of(run_worker(actor), client)).await
    }

    /// Collects the remaining results, then lets the master remove the assignments of the last worker.
    async fn finish(&self, actor: &RecipeActor) -> ScenarioResult {
        let collect = async {
            for (name, _) in tasks(actor).list().await? {
                // Only a killed process may leave a collected task behind. Otherwise, leave it for the leak check.
                if !actor.journal.is_simulated() || !actor.journal.has_fact(NAME, &name) {
                    record_result(actor, &tasks(actor).attach(name).await?.await?)?;
                }
            }
            Ok(())
        };
        let drain = async {
            first_of(run_worker(actor), collect).await?;
            while !actor.client.get_children(&format!("{ROOT}/assign")).await?.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        first_of(run_master(actor), drain).await
    }

    /// Checks that task names are unique, that results match inputs, and that no task is lost or has two results.
    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_unique(history, SUBMIT)?;
        calls::check_order(history, INPUT)?;
        let awaited: BTreeSet<i64> = calls::of(history, AWAIT).into_keys().collect();
        let mut results = BTreeMap::new();
        for line in history.about(NAME) {
            if let HistoryEvent::Found { position: task, value } = line.event
                && *results.entry(task).or_insert(value) != value
            {
                return Err(RecipeViolation::at(line, format!("task {task} has two results")));
            }
        }
        for (line, task) in calls::of(history, SUBMIT).into_values().filter_map(|call| call.done) {
            if !results.contains_key(&task) && !awaited.contains(&task) {
                return Err(RecipeViolation::at(line, format!("task {task} was submitted and then lost")));
            }
        }
        Ok(results.len())
    }

    fn lasting_paths(&self) -> Vec<String> {
        ["tasks", "workers", "assign"].map(|name| format!("{ROOT}/{name}")).into()
    }
}

fn tasks(actor: &RecipeActor) -> TaskClient {
    TaskClient::new().on(&actor.client).root(ROOT)
}

fn task_number(name: &str) -> i64 {
    name.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or(-1)
}

async fn run_master(actor: &RecipeActor) -> ScenarioResult {
    Master::new().on(&actor.client).root(ROOT).name(actor.host()).run().await?;
    Err(ScenarioFailure::Aborted("the master stopped".to_owned()))
}

async fn run_worker(actor: &RecipeActor) -> ScenarioResult {
    let worker = Worker::new().on(&actor.client).root(ROOT).name(actor.host());
    worker.handler(KIND, EchoHandler(actor.journal.clone())).run().await?;
    Err(ScenarioFailure::Aborted("the worker stopped".to_owned()))
}

/// Returns the outcome of the future that completes first, and drops the other.
async fn first_of(
    first: impl Future<Output = ScenarioResult>,
    second: impl Future<Output = ScenarioResult>,
) -> ScenarioResult {
    futures_util::future::select(Box::pin(first), Box::pin(second)).await.factor_first().0
}

async fn submit(actor: &RecipeActor) -> ScenarioResult<TaskHandle> {
    let (tasks, id) = (tasks(actor), actor.journal.id());
    let submit = tasks.submit(KIND, id.to_string());
    let task = actor.record_or_cancel(SUBMIT, (id, 0), submit, |task| Some(task_number(task.name()))).await?;
    actor.journal.record(INPUT, HistoryEvent::Found { position: task_number(task.name()), value: id });
    Ok(task)
}

/// Awaits a task through two handles at once, which must return the same result.
async fn await_twice(actor: &RecipeActor, task: TaskHandle) -> ScenarioResult {
    actor.journal.record(AWAIT, HistoryEvent::Invoked { id: task_number(task.name()), value: 0 });
    let other = require(tasks(actor).attach(task.name()).await)?;
    let (first, second) = tokio::join!(task, other);
    if let (Ok(first), Ok(second)) = (&first, &second) {
        ensure!(first == second, "one task has two results: {first:?} and {second:?}");
    }
    record_result(actor, &first.or(second)?)
}

fn record_result(actor: &RecipeActor, completed: &CompletedTask) -> ScenarioResult {
    let numbers: Option<Vec<i64>> = completed.output.split(|byte| *byte == b':').map(decimal).collect();
    let Some(&[input, execution]) = numbers.as_deref() else {
        return Err(ScenarioFailure::Violation(format!("no handler returns {completed:?}")));
    };
    let position = task_number(&completed.task);
    actor.journal.record_fact(NAME, &completed.task);
    actor.journal.record(INPUT, HistoryEvent::Found { position, value: input });
    actor.journal.record(NAME, HistoryEvent::Found { position, value: execution });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_duplicated_tasks_are_found() {
        let check = |lines: &str| MasterWorkerScenario.check(&history_of(lines));
        let task = "a master-worker-submit asked 7 0, a master-worker-submit done 7 1";
        let result = "b master-worker found 1 5";
        assert_eq!(check(&format!("{task}, {result}, {result}")), Ok(1));
        assert_eq!(check(&format!("{task}, a master-worker-wait asked 1 0")), Ok(0));
        assert!(check(task).is_err(), "lost");
        assert!(check(&format!("{task}, {result}, b master-worker found 1 6")).is_err(), "two results");
        let other = "b master-worker-submit asked 8 0, b master-worker-submit done 8 1";
        assert!(check(&format!("{task}, {other}, {result}")).is_err(), "two tasks with one name");
    }
}
