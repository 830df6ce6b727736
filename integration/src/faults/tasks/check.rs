//! The behaviour of each task, and the check of the journal against it.

use std::collections::BTreeMap;

use menagerie_recipes::master_worker::TaskKind;
use serde::{Deserialize, Serialize};

use super::journal::{ChaosTaskOutcome, TaskChaosJournalEntry};

/// The `max_attempts` of a task. A flaky task has one more.
pub const MAX_ATTEMPTS: u32 = 3;
/// Maximum number of workers that a poison task may abort. It exceeds `MAX_ATTEMPTS` because a worker's death counts as
/// an attempt only if the task was running alone on that worker.
const MAX_POISON_STARTS: usize = MAX_ATTEMPTS as usize + 2;
/// Number of poison tasks in a large run. Each costs several session timeouts.
const MAX_POISON_TASKS: u32 = 20;
/// Part of the error of an attempt whose worker died.
const WORKER_DEATH: &str = "worker died";

/// A task's input: its number and its behaviour.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ChaosTaskInput(pub(super) u32, pub(super) ChaosTaskBehavior);

impl TaskKind for ChaosTaskInput {
    const NAME: &str = "chaos";
    /// The computed value, and the process id of the worker that computed it.
    type Output = (u64, u32);
}

impl ChaosTaskInput {
    /// Returns task `number` of a run of `tasks` tasks.
    pub(super) fn of(number: u32, tasks: u32) -> Self {
        ChaosTaskInput(number, ChaosTaskBehavior::of(number, tasks))
    }
}

/// What a task's handler and its submitter do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ChaosTaskBehavior {
    /// The handler returns at once.
    Succeeds,
    /// The handler returns after a delay, so that faults hit running tasks.
    Slow,
    /// The handler fails in the first attempt only.
    Flaky,
    /// The handler fails in every attempt.
    Fails,
    /// The handler fails with a permanent error, which is not retried.
    FailsPermanently,
    /// The handler panics in every attempt.
    Panics,
    /// The handler never returns, so every attempt times out.
    Hangs,
    /// The handler aborts the worker's process.
    Poison,
    /// The task is submitted with a long delay, and cancelled before it starts.
    CancelledWaiting,
    /// The handler never returns, and the client cancels the task once it runs.
    CancelledRunning,
    /// The handler returns at once, and the client cancels the task right after submitting it.
    CancelledRacing,
}

impl ChaosTaskBehavior {
    /// Returns the behaviour of task `number` in a run of `tasks` tasks.
    pub fn of(number: u32, tasks: u32) -> Self {
        let poison_interval = (tasks / MAX_POISON_TASKS).max(500);
        match number % 100 {
            _ if number % poison_interval == 50 => Self::Poison,
            1 => Self::Slow,
            11 => Self::Flaky,
            21 => Self::Fails,
            31 => Self::FailsPermanently,
            41 => Self::Panics,
            51 => Self::Hangs,
            61 => Self::CancelledWaiting,
            71 => Self::CancelledRunning,
            81 => Self::CancelledRacing,
            _ => Self::Succeeds,
        }
    }

    /// Returns true if the client cancels the task.
    pub fn is_cancelled(self) -> bool {
        matches!(self, Self::CancelledWaiting | Self::CancelledRunning | Self::CancelledRacing)
    }

    /// Returns a substring of the planned error of task `number`, or `None` if the task must not end as a dead letter.
    pub fn error(self, number: u32) -> Option<String> {
        match self {
            Self::Fails | Self::FailsPermanently | Self::Panics => Some(format!("planned error of task {number}.")),
            Self::Hangs => Some("timed out".to_owned()),
            Self::Poison => Some(WORKER_DEATH.to_owned()),
            _ => None,
        }
    }
}

/// Returns the correct result of task `number`.
pub fn expected_value(number: u32) -> u64 {
    u64::from(number).pow(2)
}

/// The journal's entries for one task.
#[derive(Clone, Debug, Default)]
pub(super) struct ChaosTaskHistory {
    pub(super) name: Option<String>,
    /// The task's earlier names, if the journal records more than one submit for its number.
    duplicates: Vec<String>,
    /// The id of the worker process of each start.
    starts: Vec<u32>,
    pub(super) outcomes: Vec<ChaosTaskOutcome>,
    pub(super) is_collected: bool,
}

/// The state of a run according to its journal.
#[derive(Debug, Default)]
pub struct TaskChaosJournalSummary {
    pub(super) tasks: Vec<ChaosTaskHistory>,
    pub(super) released: u32,
    /// Number of tasks with an outcome.
    pub(super) finished: u32,
    pub(super) collected: u32,
    /// The process id of the last elected master.
    pub(super) master: Option<u32>,
    /// The number of interrupted handlers for each task name. A worker can report one before the client has recorded
    /// the name.
    interruptions: BTreeMap<String, usize>,
}

impl TaskChaosJournalSummary {
    /// Creates the ledger for a run of `tasks` tasks.
    pub fn new(tasks: u32) -> Self {
        Self { tasks: vec![ChaosTaskHistory::default(); tasks as usize], ..Self::default() }
    }

    /// Applies entries in the journal's order.
    pub fn apply(&mut self, entries: impl IntoIterator<Item = TaskChaosJournalEntry>) {
        for entry in entries {
            match entry {
                TaskChaosJournalEntry::Released(tasks) => self.released = tasks,
                TaskChaosJournalEntry::Elected(pid) => self.master = Some(pid),
                TaskChaosJournalEntry::Submitted(task, name) => {
                    let log = &mut self.tasks[task as usize];
                    log.duplicates.extend(log.name.replace(name));
                }
                TaskChaosJournalEntry::Started(task, pid) => self.tasks[task as usize].starts.push(pid),
                TaskChaosJournalEntry::Interrupted(name) => *self.interruptions.entry(name).or_default() += 1,
                TaskChaosJournalEntry::Observed(task, outcome) => {
                    self.finished += u32::from(self.tasks[task as usize].outcomes.is_empty());
                    self.tasks[task as usize].outcomes.push(outcome);
                }
                TaskChaosJournalEntry::Collected(task) => {
                    let was_collected = std::mem::replace(&mut self.tasks[task as usize].is_collected, true);
                    self.collected += u32::from(!was_collected);
                }
            }
        }
    }

    /// Describes each task that does not have exactly one outcome, or has the wrong one.
    pub fn violations(&self) -> Vec<String> {
        let describe = |(number, behavior, log): (u32, ChaosTaskBehavior, &ChaosTaskHistory)| {
            let interruptions = log.name.as_ref().and_then(|name| self.interruptions.get(name)).copied().unwrap_or(0);
            check_task(number, behavior, log, interruptions)
                .err()
                .map(|problem| format!("task {number} ({behavior:?}) {problem}: {log:?}, {interruptions} interrupted"))
        };
        self.iter().filter_map(describe).collect()
    }

    /// Returns a table of the numbers of tasks and of handler starts, by behaviour and outcome.
    pub(super) fn summary(&self) -> String {
        let mut rows = BTreeMap::<_, (usize, usize)>::new();
        for (_, behavior, log) in self.iter() {
            let outcome = match log.outcomes.first() {
                Some(ChaosTaskOutcome::Succeeded { .. }) => "done",
                Some(ChaosTaskOutcome::Failed { .. }) => "dead letter",
                Some(ChaosTaskOutcome::Cancelled) => "cancelled",
                Some(ChaosTaskOutcome::Missing) | None => "none",
            };
            let (tasks, starts) = rows.entry((behavior, outcome)).or_default();
            (*tasks, *starts) = (*tasks + 1, *starts + log.starts.len());
        }
        let mut lines = vec![format!("{:<18}{:<12}{:>8}{:>8}", "behaviour", "outcome", "tasks", "starts")];
        for ((behavior, outcome), (tasks, starts)) in rows {
            lines.push(format!("{:<18}{outcome:<12}{tasks:>8}{starts:>8}", format!("{behavior:?}")));
        }
        lines.join("\n")
    }

    fn iter(&self) -> impl Iterator<Item = (u32, ChaosTaskBehavior, &ChaosTaskHistory)> {
        let total = self.tasks.len() as u32;
        (0..).zip(&self.tasks).map(move |(number, log)| (number, ChaosTaskBehavior::of(number, total), log))
    }
}

fn check_task(
    number: u32,
    behavior: ChaosTaskBehavior,
    log: &ChaosTaskHistory,
    interruptions: usize,
) -> Result<(), &'static str> {
    use ChaosTaskBehavior::{CancelledRunning, CancelledWaiting, FailsPermanently, Poison};
    let require = |condition: bool, problem| if condition { Ok(()) } else { Err(problem) };
    require(log.duplicates.is_empty(), "was created twice")?;
    let outcome = log.outcomes.first().ok_or("has no outcome")?;
    require(log.outcomes.iter().all(|other| other == outcome), "has two outcomes")?;
    require(log.is_collected, "was not collected")?;
    let error = behavior.error(number);
    match outcome {
        ChaosTaskOutcome::Missing => Err("was lost"),
        ChaosTaskOutcome::Succeeded { value, pid } => {
            require(error.is_none() && !matches!(behavior, CancelledWaiting | CancelledRunning), "must not succeed")?;
            require(*value == expected_value(number) && log.starts.contains(pid), "has a wrong result")
        }
        ChaosTaskOutcome::Failed { attempts, message } => {
            let error = error.ok_or("is innocent, but went to the dead letters")?;
            require(message.contains(&error) || message.contains(WORKER_DEATH), "has a wrong error")?;
            require(behavior == FailsPermanently || *attempts >= MAX_ATTEMPTS, "had too few attempts")?;
            // During an outage, a worker may interrupt a handler and return the task for reassignment. That uses no
            // attempt, so allow one extra start per interruption.
            let max_starts = *attempts as usize + interruptions;
            require(log.starts.len() <= max_starts, "started more often than its attempt count says")?;
            require(behavior != Poison || log.starts.len() <= MAX_POISON_STARTS, "aborted too many workers")
        }
        ChaosTaskOutcome::Cancelled => {
            require(behavior.is_cancelled(), "must not be cancelled")?;
            require(behavior != CancelledWaiting || log.starts.is_empty(), "started during its delay")
        }
    }
}
