//! Master and workers: every submitted task gets exactly one outcome, while masters and workers come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use menagerie_core::client::Version;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::txn::Txn;
use menagerie_recipes::HandlerError;
use menagerie_recipes::master_worker::{CompletedTask, Master, TaskClient, TaskContext, TaskHandle, Worker};

use super::prelude::*;

const NAME: &str = "master-worker";
const ROOT: &str = "/master-worker";
const KIND: &str = "echo";
/// The history subject of task submissions. The recorded result is the number in the task's name.
const SUBMIT: &str = "master-worker-submit";
/// The history subject that maps each task to its input, as seen by its submitter and in its result.
const INPUT: &str = "master-worker-input";
/// The history subject that lists the tasks that an actor has waited for. A cancelled wait may have consumed the result
/// without recording it, so only the transaction log shows whether such a task was lost.
const AWAIT: &str = "master-worker-wait";
/// The history subject that maps each dead letter to the task that replaced it.
const REQUEUE: &str = "master-worker-requeue";
/// The history subject that lists the tasks whose outcome is a failure.
const FAILED: &str = "master-worker-failed";
/// The history subject that lists the dead letters that an actor has found and tried to remove.
const REMOVED: &str = "master-worker-removed";

// A task's input is an id and one of these behaviors.
const FAILS_ONCE: &str = "fails-once";
const HANGS_ONCE: &str = "hangs-once";
const FAILS_ALWAYS: &str = "fails-always";
const FAILS_PERMANENTLY: &str = "fails-permanently";
const CANCELLED: &str = "cancelled";
const KEYED: &str = "keyed";
const BEHAVIORS: [&str; 8] =
    ["plain", "plain", FAILS_ONCE, HANGS_ONCE, FAILS_ALWAYS, FAILS_PERMANENTLY, CANCELLED, KEYED];

/// The attempt limit of a task that always fails. Other tasks have no limit.
const MAX_ATTEMPTS: u32 = 2;
/// How often a task's worker may die without using up one of the task's attempts, if that worker also had other tasks.
const MAX_UNCOUNTED_DEATHS: u32 = 4;
const TIMEOUT: Duration = Duration::from_millis(200);
const BACKOFF: Duration = Duration::from_millis(20);
/// The value that the history records for a cancelled task. It cannot be mistaken for the id of an execution, which is
/// never negative.
const CANCELLED_OUTCOME: i64 = -1;

/// The `master-worker` scenario: actors take turns as master, worker and submitter. No task may be lost or get two
/// results.
#[derive(Debug)]
pub struct MasterWorkerScenario;

impl RecipeScenario for MasterWorkerScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        match actor.random_below(if actor.journal.is_simulated() { 10 } else { 8 }) {
            0 | 1 => actor.cancel_within(1_500, run_master(actor)).await,
            2 => actor.cancel_within(1_500, run_worker(actor)).await,
            3 => actor.cancel_within(2_000, drain_worker(actor)).await,
            4 => submit(actor).await.map(drop),
            5 => requeue(actor).await,
            8 => actor.cancel_within(1_500, submit_batch(actor)).await,
            9 => actor.cancel_within(1_000, follow_status(&submit(actor).await?)).await,
            _ => actor.cancel_within(1_000, await_twice(actor, submit(actor).await?)).await,
        }
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let client = async {
            let task = submit(actor).await?;
            actor.journal.record(AWAIT, RecipeHistoryEvent::Invoked { id: task_number(task.name()), value: 0 });
            if actor.journal.is_simulated() && actor.one_in(2) {
                follow_status(&task).await?;
            }
            record_outcome(actor, task.name(), task.completed().await)?;
            actor.rendezvous(NAME).await;
            Ok(())
        };
        Box::pin(first_of(run_master(actor), first_of(run_worker(actor), client))).await
    }

    /// Collects the remaining results, then waits until the master has emptied the directories `assign` and `receipts`.
    ///
    /// They hold each worker's inbox (the parent of its assignments), and the znodes with which submitters detect
    /// whether a submit was applied.
    async fn finish(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let collect = async {
            for (name, _) in tasks(actor).list().await? {
                let is_keyed = name.contains('@');
                // A task whose outcome was recorded may remain only if its submitter was killed. The simulation kills
                // no clients, so it leaves such a task for the leak check to report.
                if is_keyed || !actor.journal.is_simulated() || !actor.journal.has_fact(NAME, &name) {
                    let task = tasks(actor).attach_raw(name.as_str()).await?;
                    record_outcome(actor, &name, task.completed().await)?;
                }
                // Reading the result does not delete a task that has a key, so delete it here.
                if is_keyed {
                    let path = format!("{ROOT}/tasks/{name}");
                    let children = actor.client.get_children(&path).await?;
                    let mut delete = actor.client.multi();
                    for child in children {
                        delete = delete.delete(&format!("{path}/{child}"), Version::Any);
                    }
                    delete.delete(&path, Version::Any).commit().await?;
                }
            }
            clear_dead_letters(actor).await
        };
        let drain = async {
            first_of(run_worker(actor), collect).await?;
            for directory in ["assign", "receipts"] {
                while !actor.client.get_children(&format!("{ROOT}/{directory}")).await?.is_empty() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
            Ok(())
        };
        first_of(Box::pin(run_master_with(actor, Master::new().result_ttl(Duration::ZERO))), drain).await
    }

    /// Checks that task names are unique, that results match inputs, that no dead letter is requeued twice, and that no
    /// task is lost or has two outcomes.
    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_unique(history, SUBMIT)?;
        calls::check_order(history, INPUT)?;
        calls::check_order(history, REQUEUE)?;
        let awaited: BTreeSet<i64> = calls::of(history, AWAIT).into_keys().collect();
        let mut results = BTreeMap::new();
        for line in history.about(NAME) {
            if let RecipeHistoryEvent::Found { position: task, value } = line.event
                && *results.entry(task).or_insert(value) != value
            {
                return violated(line, format!("task {task} has two results"));
            }
        }
        for (line, task) in calls::of(history, SUBMIT).into_values().filter_map(|call| call.done) {
            if !results.contains_key(&task) && !awaited.contains(&task) {
                return violated(line, format!("task {task} was submitted and then lost"));
            }
        }
        Ok(results.len())
    }

    /// Checks that an outcome was stored for every submitted task, and that no task was retried after its last attempt.
    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        // The tokens of each task's fenced writes must never decrease.
        let field = |index: usize| commits.values(ROOT, |data| decimal(data.split(|byte| *byte == b' ').nth(index)?));
        let mut tokens = BTreeMap::new();
        for (task, token) in field(0)?.into_iter().zip(field(1)?) {
            ensure!(tokens.insert(task, token) <= Some(token), "task {task} wrote with the stale token {token}");
        }
        let mut finished = BTreeSet::new();
        for txn in commits.log.iter().flat_map(|record| operations(&record.txn)) {
            if let Txn::Create(_, created) = txn {
                finished.extend(created.path.strip_suffix("/status").map(task_number));
            } else if let Txn::SetData { path, data: Some(data), .. } = txn {
                let task = String::from_utf8_lossy(data);
                ensure!(!is_exhausted(&task), "{path} was retried after its last attempt: {task}");
            }
        }
        for (line, task) in calls::of(history, SUBMIT).into_values().filter_map(|call| call.done) {
            ensure!(finished.contains(&task), "`{line}` submitted a task that never got an outcome");
        }
        Ok(())
    }

    fn lasting_paths(&self) -> Vec<String> {
        ["tasks", "workers", "assign", "dead", "receipts"].map(|name| format!("{ROOT}/{name}")).into()
    }
}

fn tasks(actor: &RecipeScenarioActor) -> TaskClient {
    TaskClient::new().on(&actor.client).root(ROOT)
}

/// Returns the sequence number of a task, or a negative number that derives from its key.
fn task_number(name: &str) -> i64 {
    if let Some((_, key)) = name.split_once('@') {
        return -2 - key.parse::<i64>().unwrap_or(-1);
    }
    name.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or(-1)
}

/// Returns whether `data` is the znode data of a task that has used all its attempts.
fn is_exhausted(data: &str) -> bool {
    let failures = data.split(' ').find_map(|field| field.strip_prefix("failures=")?.parse::<u32>().ok());
    data.ends_with(FAILS_ALWAYS) && failures >= Some(MAX_ATTEMPTS)
}

async fn run_master(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    run_master_with(actor, Master::new()).await
}

async fn run_master_with(actor: &RecipeScenarioActor, master: Master) -> ScenarioStepResult {
    master.on(&actor.client).root(ROOT).name(actor.host()).run().await?
}

fn worker(actor: &RecipeScenarioActor) -> Worker {
    let (journal, contexts) = (actor.journal.clone(), Arc::new(Mutex::new(Vec::<TaskContext>::new())));
    let worker = Worker::new().on(&actor.client).root(ROOT).name(actor.host()).concurrency(2);
    // The output is the input together with an id that differs for each execution.
    worker.handle_raw(KIND, async move |input, context| {
        let (execution, input) = (journal.id(), String::from_utf8(input.to_vec())?);
        if journal.is_simulated() && execution % 2 == 0 {
            context.progress(0.5);
            write_fenced(&contexts, &context).await;
        }
        tokio::time::sleep(Duration::from_millis(execution as u64 % 7 * 20)).await;
        match (input.rsplit(':').next().unwrap_or_default(), context.attempt()) {
            (FAILS_ONCE, 1) => Err("busy".into()),
            (HANGS_ONCE, 1) => std::future::pending().await,
            (FAILS_ALWAYS, _) => Err(format!("{FAILS_ALWAYS}:{execution}").into()),
            (FAILS_PERMANENTLY, _) => Err(HandlerError::permanent(format!("{FAILS_PERMANENTLY}:{execution}"))),
            _ => Ok(format!("{input}:{execution}").into()),
        }
    })
}

/// Makes a fenced write for this attempt, and then for the worker's previous attempt at the task, which must fail.
async fn write_fenced(contexts: &Mutex<Vec<TaskContext>>, current: &TaskContext) {
    contexts.lock().insert(0, current.clone());
    let attempts: Vec<_> = contexts.lock().iter().filter(|it| it.task() == current.task()).take(2).cloned().collect();
    for context in attempts {
        let data = format!("{} {}", task_number(context.task()), context.token());
        drop(context.fenced().set_data(ROOT, data, Version::Any).commit().await);
    }
}

async fn run_worker(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    worker(actor).run().await?
}

/// Runs a worker that shuts down gracefully, and hands back its prefetched and unfinished tasks.
async fn drain_worker(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let worker = worker(actor).prefetch(2).grace_period(actor.random_duration(150));
    Ok(worker.run_until(tokio::time::sleep(actor.random_duration(1_000))).await?)
}

/// Returns the outcome of the future that completes first, and drops the other.
async fn first_of(
    first: impl Future<Output = ScenarioStepResult>,
    second: impl Future<Output = ScenarioStepResult>,
) -> ScenarioStepResult {
    futures_util::future::select(Box::pin(first), Box::pin(second)).await.factor_first().0
}

/// Submits a task with a random behavior, priority and delay.
async fn submit(actor: &RecipeScenarioActor) -> ScenarioStepResult<TaskHandle<Bytes>> {
    let (tasks, id, behavior) = (tasks(actor), actor.journal.id(), actor.choose(&BEHAVIORS));
    let prepare = |input: i64| {
        let submit = tasks.submit_raw(KIND, format!("{input}:{behavior}")).result_ttl(Duration::MAX);
        let submit = submit.max_attempts(if behavior == FAILS_ALWAYS { MAX_ATTEMPTS } else { u32::MAX });
        let submit = submit.timeout(TIMEOUT).backoff(BACKOFF, BACKOFF).priority(actor.choose(&[-1, 0, 1]));
        let submit = if actor.one_in(4) { submit.delay(actor.random_duration(200)) } else { submit };
        let submit = if behavior == KEYED { submit.key(id.to_string()) } else { submit };
        submit.into_future()
    };
    let task = actor.record_or_cancel(SUBMIT, (id, 0), prepare(id), |task| Some(task_number(task.name()))).await?;
    let position = task_number(task.name());
    actor.journal.record(INPUT, RecipeHistoryEvent::Found { position, value: id });
    if behavior == KEYED {
        // Submit the same key again with another input. `check` fails if that input replaces the first one.
        let again = prepare(actor.journal.id());
        let again = async { again.await.map_err(|error| actor.classify_write_error(error)) };
        let again = actor.maybe_cancel(100, again).await?;
        ensure!(again.name() == task.name(), "one key has two tasks: {task:?} and {again:?}");
    } else if behavior == CANCELLED {
        actor.idle(150).await;
        if actor.maybe_cancel(100, task.cancel()).await? {
            actor.journal.record(NAME, RecipeHistoryEvent::Found { position, value: CANCELLED_OUTCOME });
        }
    }
    Ok(task)
}

/// Submits several tasks at once, and checks that each name and each output belongs to the input with its index.
async fn submit_batch(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let ids: [i64; 3] = std::array::from_fn(|_| actor.journal.id());
    let submit = tasks(actor).submit_all_raw(KIND, ids.map(|id| format!("{id}:plain"))).result_ttl(Duration::MAX);
    let mut results = submit.max_attempts(u32::MAX).backoff(BACKOFF, BACKOFF).await?;
    for (index, value) in ids.into_iter().enumerate() {
        let Some(position) = results.name(index).map(task_number) else { continue };
        actor.journal.record(INPUT, RecipeHistoryEvent::Found { position, value });
    }
    while let Some((index, output)) = results.next().await {
        ensure!(!matches!(output, Err(Error::TaskNotFound { .. })), "a task of a batch was lost: {output:?}");
        let (id, output) = (ids[index], output.map_err(|error| actor.classify_write_error(error))?);
        ensure!(output.starts_with(format!("{id}:").as_bytes()), "input {id} has the output {output:?}");
    }
    Ok(())
}

/// Reads a task's statuses up to the final one.
async fn follow_status(task: &TaskHandle<Bytes>) -> ScenarioStepResult {
    let mut statuses = task.status();
    while !require(statuses.next().await.ok_or("the stream ended without a final status"))??.is_final() {}
    Ok(())
}

/// Requeues the oldest dead letter, which other actors may be requeuing too.
async fn requeue(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let tasks = tasks(actor);
    let letters = actor.cancel_within(1_000, tasks.dead_letters()).await?;
    let Some(letter) = letters.first() else { return Ok(()) };
    actor.journal.record_fact(REMOVED, &letter.task);
    let (input, call) = ((actor.journal.id(), 0), tasks.requeue_raw(&letter.task));
    let task = actor.record_or_cancel(SUBMIT, input, call, |task| Some(task_number(task.name()))).await?;
    let (position, value) = (task_number(&letter.task), task_number(task.name()));
    actor.journal.record(REQUEUE, RecipeHistoryEvent::Found { position, value });
    Ok(())
}

/// Checks that every failed task has a dead letter unless an actor has removed it, and deletes the dead letters.
async fn clear_dead_letters(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let tasks = tasks(actor);
    for letter in tasks.dead_letters().await? {
        actor.journal.record_fact(REMOVED, &letter.task);
        tasks.delete_dead_letter(&letter.task).await?;
    }
    let removed: BTreeSet<String> = actor.journal.facts(REMOVED).into_iter().collect();
    for task in actor.journal.facts(FAILED) {
        ensure!(removed.contains(&task), "{task} failed and has no dead letter");
    }
    Ok(())
}

/// Awaits a task through two handles at once. At least one must find the task, and two results must be equal.
async fn await_twice(actor: &RecipeScenarioActor, task: TaskHandle<Bytes>) -> ScenarioStepResult {
    actor.journal.record(AWAIT, RecipeHistoryEvent::Invoked { id: task_number(task.name()), value: 0 });
    let other = require(tasks(actor).attach_raw(task.name()).await)?;
    let (first, second) = tokio::join!(task.completed(), other.completed());
    if let (Ok(first), Ok(second)) = (&first, &second) {
        ensure!(first == second, "one task has two results: {first:?} and {second:?}");
    }
    // At least one of the two handles must find the task, because no third handle reads and deletes it, and its result
    // does not expire.
    let is_lost = matches!((&first, &second), (Err(Error::TaskNotFound { .. }), Err(Error::TaskNotFound { .. })));
    ensure!(!is_lost, "{task:?} was deleted before its outcome was read");
    let is_recorded = tolerate(record_outcome(actor, task.name(), first))?.is_some();
    let second = record_outcome(actor, task.name(), second);
    if is_recorded { tolerate(second).map(drop) } else { second }
}

/// Checks that a scripted retry was counted, and that a task failed only with a permanent error or after at least
/// `MAX_ATTEMPTS` attempts. Records the id of the execution that produced the outcome (negative if there is none), so
/// that the checker can detect a task with two outcomes.
fn record_outcome(
    actor: &RecipeScenarioActor,
    task: &str,
    outcome: Result<CompletedTask<Bytes>, Error>,
) -> ScenarioStepResult {
    let position = task_number(task);
    let value = match outcome {
        Ok(completed) => {
            let parts: Vec<&str> = require(str::from_utf8(&completed.output))?.split(':').collect();
            let &[input, behavior, execution] = parts.as_slice() else {
                return Err(ScenarioStepError::Violation(format!("no handler returns {completed:?}")));
            };
            let needs_retry = [FAILS_ONCE, HANGS_ONCE].contains(&behavior);
            ensure!(!needs_retry || completed.attempts > 1, "an attempt was not counted: {completed:?}");
            actor.journal.record(INPUT, RecipeHistoryEvent::Found { position, value: require(input.parse::<i64>())? });
            require(execution.parse::<i64>())?
        }
        Err(Error::TaskFailed { attempts, message, .. }) => {
            // The handler's final errors have the form `behavior:execution id`. The message has no execution id if the
            // last attempt ended with a timeout or the worker's death.
            let (behavior, execution) = message.split_once(':').unwrap_or_default();
            let is_final = behavior == FAILS_PERMANENTLY || attempts >= MAX_ATTEMPTS;
            ensure!(is_final, "{task} failed after only {attempts} attempts: {message}");
            let is_within_limit = behavior != FAILS_ALWAYS || attempts <= MAX_ATTEMPTS + MAX_UNCOUNTED_DEATHS;
            ensure!(is_within_limit, "{task} exceeded its limit with {attempts} attempts: {message}");
            actor.journal.record_fact(FAILED, task);
            decimal(execution.as_bytes()).unwrap_or(CANCELLED_OUTCOME - i64::from(attempts))
        }
        Err(Error::TaskCancelled { .. }) => CANCELLED_OUTCOME,
        Err(error) => return Err(error.into()),
    };
    actor.journal.record_fact(NAME, task);
    actor.journal.record(NAME, RecipeHistoryEvent::Found { position, value });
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
        let requeued = "a master-worker-requeue found 1 2";
        assert!(check(&format!("{requeued}, b master-worker-requeue found 1 3")).is_err(), "requeued twice");
        let other = "b master-worker-submit asked 8 0, b master-worker-submit done 8 1";
        assert!(check(&format!("{task}, {other}, {result}")).is_err(), "two tasks with one name");
    }
}
