//! The stored state of a schedule: its position, its totals and its history.

use bytes::Bytes;
use jiff::Timestamp;
use menagerie_core::client::Client;
use serde::{Deserialize, Serialize};

use crate::common::error::Error;
use crate::common::retry::if_exists;

/// The maximum length of a runner's id and of an error message, in bytes.
const MAX_TEXT_BYTES: usize = 200;

/// The state of a schedule, as its leader last wrote it.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// if let Some(status) = menagerie_recipes::Schedule::at("/report", "@daily")?.status().await? {
///     println!("next at {}; {} missed so far", status.next, status.missed);
/// }
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleStatus {
    // The shell and the console recognise a schedule by this field, which must come first.
    /// The cron expression.
    pub schedule: String,
    /// The IANA name of the time zone, if it has one.
    pub time_zone: Option<String>,
    /// The time up to which every tick has been started or recorded as missed.
    pub handled_until: Timestamp,
    /// The next tick. It is in the past while it waits for an earlier run, or while no runner is alive.
    pub next: Timestamp,
    /// The number of ticks that have ever been started.
    pub started: u64,
    /// The number of ticks that have ever been missed.
    pub missed: u64,
    /// The most recent records, oldest first.
    pub history: Vec<ScheduleTickHistoryEntry>,
}

/// The record of one run, or of consecutive ticks that were missed for the same reason.
///
/// ```
/// use menagerie_recipes::schedule::ScheduleTickHistoryEntry;
/// fn describe(record: &ScheduleTickHistoryEntry) -> String {
///     format!("{} on {}: {:?} {}", record.scheduled, record.runner, record.outcome, record.message)
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleTickHistoryEntry {
    /// The time of the tick, or of the first missed tick.
    pub scheduled: Timestamp,
    /// The number of ticks that the record covers. It is 1 for a run.
    pub ticks: u64,
    /// The state of the run, or `Missed`.
    pub outcome: ScheduleTickOutcome,
    /// The id of the runner that started the run, or that found the ticks missed.
    pub runner: String,
    /// The number of times that the run was started. It is 0 for missed ticks.
    pub attempts: u32,
    /// When the run was last started, or the ticks were first found missed.
    pub recorded: Timestamp,
    /// When the run ended, if that is known.
    pub ended: Option<Timestamp>,
    /// The handler's error, or the reason why the ticks were missed. At most 200 bytes.
    pub message: String,
}

/// The outcome of a tick.
///
/// ```
/// use menagerie_recipes::schedule::{ScheduleTickOutcome, ScheduleTickHistoryEntry};
/// fn needs_attention(record: &ScheduleTickHistoryEntry) -> bool {
///     !matches!(record.outcome, ScheduleTickOutcome::Running | ScheduleTickOutcome::Succeeded)
/// }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ScheduleTickOutcome {
    /// The run has started. If its runner has died, the record stays like this until there is a new leader.
    Running,
    /// The handler returned `Ok`.
    Succeeded,
    /// The handler returned an error, panicked or timed out.
    Failed,
    /// The run was stopped for a later tick, under
    /// [`ScheduleOverlapPolicy::Replace`](super::ScheduleOverlapPolicy::Replace). This is the outcome even if the
    /// handler returns during its grace period.
    Replaced,
    /// The runner died or lost the leadership. The handler may have done none, some or all of its work.
    Interrupted,
    /// The tick was never started.
    Missed,
}

impl ScheduleStatus {
    pub(super) fn starting_at(now: Timestamp) -> Self {
        let (schedule, history) = (String::new(), Vec::new());
        ScheduleStatus { schedule, time_zone: None, handled_until: now, next: now, started: 0, missed: 0, history }
    }

    pub(super) async fn read(client: &Client, path: &str) -> Result<Option<Self>, Error> {
        let read = if_exists(|| client.get_data(path)).await?;
        let Some((data, _)) = read.filter(|(data, _)| !data.is_empty()) else { return Ok(None) };
        let detail = "expected the status of a schedule; give the schedule a path of its own";
        serde_json::from_slice(&data).map(Some).map_err(|_| Error::malformed(path, detail))
    }

    pub(super) fn encode(&self) -> Result<Bytes, Error> {
        let json = serde_json::to_vec(self);
        json.map(Bytes::from).map_err(|error| Error::Invalid(format!("cannot encode the schedule's status: {error}")))
    }

    /// Records the next tick as started, and moves on to `following`.
    pub(super) fn start_next(&mut self, following: Timestamp, runner: &str, now: Timestamp) {
        self.history.push(ScheduleTickHistoryEntry {
            attempts: 1,
            ..self.next_record(ScheduleTickOutcome::Running, runner, now)
        });
        self.started += 1;
        (self.handled_until, self.next) = (self.next, following);
    }

    /// Records the next tick as missed, and moves on to `following`.
    pub(super) fn miss_next(&mut self, following: Timestamp, runner: &str, now: Timestamp, reason: &str) {
        if let Some(last) = self.history.last_mut()
            && last.outcome == ScheduleTickOutcome::Missed
            && last.message == reason
        {
            last.ticks += 1;
        } else {
            let message = reason.to_owned();
            self.history.push(ScheduleTickHistoryEntry {
                message,
                ..self.next_record(ScheduleTickOutcome::Missed, runner, now)
            });
        }
        self.missed += 1;
        (self.handled_until, self.next) = (self.next, following);
    }

    /// Undoes `start_next`, which must have added the newest record, and records that tick as missed.
    pub(super) fn miss_last_started(&mut self, runner: &str, now: Timestamp, reason: &str) {
        self.history.pop();
        self.started -= 1;
        let following = std::mem::replace(&mut self.next, self.handled_until);
        self.miss_next(following, runner, now, reason);
    }

    /// Puts back the record of an interrupted run, so that the next leader restarts it and no attempt is used up.
    pub(super) fn undo_restart(&mut self, old: ScheduleTickHistoryEntry) {
        if let Some(record) = self.history.iter_mut().find(|record| record.scheduled == old.scheduled) {
            *record = old;
        }
    }

    fn next_record(&self, outcome: ScheduleTickOutcome, runner: &str, recorded: Timestamp) -> ScheduleTickHistoryEntry {
        let (runner, message) = (runner.to_owned(), String::new());
        ScheduleTickHistoryEntry {
            scheduled: self.next,
            ticks: 1,
            outcome,
            runner,
            attempts: 0,
            recorded,
            ended: None,
            message,
        }
    }

    /// Records the end of the run of the tick `scheduled`.
    pub(super) fn finish(&mut self, scheduled: Timestamp, outcome: ScheduleTickOutcome, message: &str, now: Timestamp) {
        if let Some(record) = self.history.iter_mut().find(|record| record.scheduled == scheduled) {
            (record.outcome, record.ended, record.message) = (outcome, Some(now), shorten(message));
        }
    }

    /// Keeps the `limit` records that ended last, so that a long run's outcome is not removed at once. Records of
    /// active runs are kept and not counted.
    pub(super) fn trim(&mut self, limit: usize) {
        let end_order = |record: &ScheduleTickHistoryEntry| {
            let is_final = record.outcome != ScheduleTickOutcome::Running;
            // If the clock went back during a run, its end is earlier than its start, and maybe than all other ends.
            let ended = record.ended.map_or(record.recorded, |ended| ended.max(record.recorded));
            is_final.then_some((ended, record.scheduled))
        };
        let mut ends: Vec<_> = self.history.iter().filter_map(end_order).collect();
        ends.sort_unstable();
        if let Some(last_removed) = ends.into_iter().rev().nth(limit) {
            self.history.retain(|record| end_order(record).is_none_or(|end| end > last_removed));
        }
    }
}

/// Truncates `text`, and replaces control characters, which take up to six bytes each in JSON.
pub(super) fn shorten(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].replace(char::is_control, " ")
}
