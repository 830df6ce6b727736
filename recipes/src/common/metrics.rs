//! Recipe metrics, emitted as `tracing` events so that they cost nothing unless a subscriber collects them.
//!
//! The events have the target `menagerie_recipes::metrics`. Field names follow the convention of
//! `tracing-opentelemetry`'s `MetricsLayer`: the prefix `histogram.`, `gauge.` or `monotonic_counter.`, then the metric
//! name. The `recipe` field is one of a few fixed recipe names and never a path, so it is safe to use as a label.

use std::time::Duration;

use tokio::time::Instant;
use tracing::{Level, event};

use super::error::GuardLossReason;

/// The `tracing` target of all metric events.
const TARGET: &str = "menagerie_recipes::metrics";

/// Records how long a successful acquisition waited.
pub(crate) fn record_wait(recipe: &'static str, time: Duration) {
    event!(target: TARGET, Level::DEBUG, { histogram.menagerie_recipes.wait_seconds = time.as_secs_f64(), recipe });
}

/// Records the length of a wait queue as seen by one contender, including that contender.
pub(crate) fn queue_length(recipe: &'static str, contenders: usize) {
    event!(target: TARGET, Level::DEBUG, { histogram.menagerie_recipes.queue_length = contenders, recipe });
}

/// Counts a lost guard.
pub(crate) fn record_loss(recipe: &'static str, loss: GuardLossReason) {
    event!(target: TARGET, Level::DEBUG, { monotonic_counter.menagerie_recipes.losses = 1_u64, loss = ?loss, recipe });
}

/// Counts the deletion of an orphan: a znode whose creator never saw the reply to its create.
pub(crate) fn orphan_removed() {
    event!(target: TARGET, Level::DEBUG, { monotonic_counter.menagerie_recipes.orphans_removed = 1_u64 });
}

/// Records how many tasks of one kind wait for a worker, and for how long the oldest one has waited.
pub(crate) fn task_backlog(kind: &str, tasks: usize, oldest: Duration) {
    event!(target: TARGET, Level::DEBUG, { gauge.menagerie_recipes.task_backlog = tasks as u64, kind });
    event!(target: TARGET, Level::DEBUG, { gauge.menagerie_recipes.task_age_seconds = oldest.as_secs_f64(), kind });
}

/// Records how long a task's handler ran. `outcome` is `done` or `failed`.
pub(crate) fn task_duration(kind: &str, outcome: &'static str, time: Duration) {
    let seconds = time.as_secs_f64();
    event!(target: TARGET, Level::DEBUG, { histogram.menagerie_recipes.task_duration_seconds = seconds, kind, outcome });
}

/// Records how many attempts a finished task took. `outcome` is `done` or `failed`.
pub(crate) fn task_attempts(kind: &str, outcome: &'static str, attempts: u32) {
    event!(target: TARGET, Level::DEBUG, { histogram.menagerie_recipes.task_attempts = attempts, kind, outcome });
}

/// Records the time from its creation until it is dropped in the `hold_seconds` histogram.
#[derive(Debug)]
pub(crate) struct HoldDurationRecorder {
    recipe: &'static str,
    since: Instant,
}

impl HoldDurationRecorder {
    pub(crate) fn start(recipe: &'static str) -> Self {
        HoldDurationRecorder { recipe, since: Instant::now() }
    }
}

impl Drop for HoldDurationRecorder {
    fn drop(&mut self) {
        let held = self.since.elapsed().as_secs_f64();
        event!(target: TARGET, Level::DEBUG, { histogram.menagerie_recipes.hold_seconds = held, recipe = self.recipe });
    }
}
