//! Interprets the status of a schedule. The recipes' `schedule::ScheduleStatus` specifies its format.

use bytes::Bytes;
use jiff::Timestamp;
use serde::Deserialize;

use super::RecipeZnodeRole;
use crate::inspect::text::duration;

/// How late the next tick may be before it is marked as overdue. This allows for the replacement of a crashed leader.
const MAX_DELAY_MS: i64 = 60_000;

#[derive(Deserialize)]
pub(super) struct StoredScheduleStatus {
    schedule: String,
    time_zone: Option<String>,
    next: String,
    started: u64,
    missed: u64,
    history: Vec<StoredScheduleHistoryEntry>,
}

#[derive(Deserialize)]
struct StoredScheduleHistoryEntry {
    scheduled: String,
    ticks: usize,
    outcome: String,
    runner: String,
    recorded: String,
    ended: Option<String>,
    message: String,
}

/// One displayed row of a schedule: its next tick (scheduled start time), or one record from its history of runs.
pub(super) struct ScheduleDisplayRow {
    pub(super) role: RecipeZnodeRole,
    /// The time of the tick, as text.
    pub(super) scheduled: Bytes,
    /// When the record was made, in milliseconds since the Unix epoch.
    pub(super) recorded_ms: Option<i64>,
    pub(super) details: String,
    /// The number of ticks that the record covers.
    pub(super) count: usize,
}

/// Returns whether `data` starts like the status of a schedule.
pub fn is_schedule_status(data: &[u8]) -> bool {
    data.starts_with(br#"{"schedule":"#)
}

impl StoredScheduleStatus {
    pub(super) fn parse(data: &[u8]) -> Option<Self> {
        is_schedule_status(data).then(|| serde_json::from_slice(data).ok()).flatten()
    }

    /// Returns the next tick, followed by the history from newest to oldest.
    pub(super) fn into_ticks(self, now_ms: i64) -> Vec<ScheduleDisplayRow> {
        let zone = self.time_zone.map_or_default(|zone| format!(" in {zone}"));
        let ahead_ms = unix_ms(&self.next).map(|next_ms| next_ms.saturating_sub(now_ms));
        let role = if ahead_ms.is_some_and(|ms| ms < -MAX_DELAY_MS) {
            RecipeZnodeRole::Overdue
        } else {
            RecipeZnodeRole::Next
        };
        let due = match ahead_ms {
            Some(ahead_ms) if ahead_ms < 0 => format!(", overdue by {}", duration(ahead_ms.saturating_neg())),
            Some(ahead_ms) => format!(", due in {}", duration(ahead_ms)),
            None => String::new(),
        };
        let details = format!("{}{zone}{due}; {} started, {} missed", self.schedule, self.started, self.missed);
        let next = ScheduleDisplayRow { role, scheduled: self.next.into(), recorded_ms: None, details, count: 1 };
        std::iter::once(next)
            .chain(self.history.into_iter().rev().map(StoredScheduleHistoryEntry::into_summary))
            .collect()
    }
}

impl StoredScheduleHistoryEntry {
    fn into_summary(self) -> ScheduleDisplayRow {
        let role = match self.outcome.as_str() {
            "running" => RecipeZnodeRole::Running,
            "succeeded" => RecipeZnodeRole::Done,
            "replaced" => RecipeZnodeRole::Cancelled,
            "interrupted" => RecipeZnodeRole::Interrupted,
            "missed" => RecipeZnodeRole::Missed,
            _ => RecipeZnodeRole::Failed,
        };
        let recorded_ms = unix_ms(&self.recorded);
        let took = recorded_ms.zip(self.ended.as_deref().and_then(unix_ms));
        let took = took.map_or_default(|(began, ended)| format!(", took {}", duration(ended - began)));
        let subject = match (role, self.ticks) {
            (RecipeZnodeRole::Missed, 1) => "1 tick".to_owned(),
            (RecipeZnodeRole::Missed, ticks) => format!("{ticks} ticks"),
            _ => format!("on {}{took}", self.runner),
        };
        let details = if self.message.is_empty() { subject } else { format!("{subject}: {}", self.message) };
        ScheduleDisplayRow { role, scheduled: self.scheduled.into(), recorded_ms, details, count: self.ticks }
    }
}

fn unix_ms(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_millisecond)
}
