//! Interprets the records of a master-worker cluster. The recipes' `master_worker` module specifies their format.

use bytes::Bytes;

use super::RecipeZnodeRole;
use crate::inspect::text::duration;

/// The leading `name=value` words of a record, and the data that follows them.
pub(super) struct MasterWorkerZnodeFields {
    fields: Vec<(String, String)>,
    pub(super) rest: Bytes,
}

impl MasterWorkerZnodeFields {
    pub(super) fn parse(data: &Bytes) -> Self {
        let (mut fields, mut rest) = (Vec::new(), data.clone());
        loop {
            let end = rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len());
            let word = &rest[..end];
            let Some(equals) = word.iter().position(|byte| *byte == b'=') else {
                return MasterWorkerZnodeFields { fields, rest };
            };
            // Values use URL encoding, except that they may contain `&` and `=`.
            let value = String::from_utf8_lossy(&word[equals + 1..]).replace('&', "%26").replace('=', "%3D");
            let value = form_urlencoded::parse(value.as_bytes()).next().map(|(value, _)| value.into_owned());
            fields.push((String::from_utf8_lossy(&word[..equals]).into_owned(), value.unwrap_or_default()));
            rest = rest.slice(rest.len().min(end + 1)..);
        }
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_str())
    }

    fn number(&self, name: &str) -> i64 {
        self.text(name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// Returns the number of unsuccessful attempts: failures plus worker deaths.
    fn attempts(&self) -> i64 {
        self.number("failures").saturating_add(self.number("deaths"))
    }

    /// Describes the priority and the earlier attempts of an unfinished task.
    fn history(&self) -> impl Iterator<Item = String> {
        let (priority, attempts) = (self.number("priority"), self.attempts());
        let parts = [
            (priority != 0).then(|| format!("priority {priority}")),
            (attempts > 0).then(|| format!("attempt {}", attempts.saturating_add(1))),
            (self.text("isolate") == Some("true")).then(|| "isolated".to_owned()),
            self.text("error").map(|error| format!("last error: {error}")),
        ];
        parts.into_iter().flatten()
    }
}

/// Returns the role of a worker.
pub(super) fn worker(record: &MasterWorkerZnodeFields) -> RecipeZnodeRole {
    if record.text("draining") == Some("true") { RecipeZnodeRole::Draining } else { RecipeZnodeRole::Member }
}

/// Returns `true` if a task has a `status` child. A task with an `id` field has one more child.
pub(super) fn has_status(task: &Bytes, num_children: i32) -> bool {
    num_children > i32::from(MasterWorkerZnodeFields::parse(task).text("id").is_some())
}

/// Returns the role and the details of an unassigned task whose znode was last written `age_ms` ago.
pub(super) fn waiting(task: &MasterWorkerZnodeFields, age_ms: i64) -> (RecipeZnodeRole, String) {
    let remaining_ms = task.number("delay_ms").saturating_sub(age_ms.max(0));
    let role = match (task.attempts(), remaining_ms) {
        (1.., _) => RecipeZnodeRole::Retrying,
        (_, 1..) => RecipeZnodeRole::Delayed,
        _ => RecipeZnodeRole::Waits,
    };
    let start = (remaining_ms > 0).then(|| format!("starts in {}", duration(remaining_ms.saturating_add(999))));
    (role, join(start.into_iter().chain(task.history())))
}

/// Returns the details of an assigned task.
pub(super) fn assigned(task: &MasterWorkerZnodeFields, assignment: &MasterWorkerZnodeFields) -> String {
    let fraction = assignment.text("progress").and_then(|value| value.parse::<f64>().ok());
    join(fraction.map(|fraction| format!("{:.0} % done", fraction * 100.0)).into_iter().chain(task.history()))
}

/// Returns the role and the details of a finished task, given the data of its `status` znode.
pub(super) fn finished(status: &MasterWorkerZnodeFields) -> (RecipeZnodeRole, String) {
    let text = String::from_utf8_lossy(&status.rest);
    let mut words = text.splitn(3, ' ');
    let role = match words.next() {
        Some("failed") => RecipeZnodeRole::Failed,
        Some("cancelled") => RecipeZnodeRole::Cancelled,
        _ => RecipeZnodeRole::Done,
    };
    let (worker, attempts) = (words.next().map(|worker| format!("on {worker}")), status.number("attempts"));
    let error = words.next().filter(|_| role == RecipeZnodeRole::Failed).map(|error| format!("error: {error}"));
    (role, join([worker, (attempts > 1).then(|| format!("{attempts} attempts")), error].into_iter().flatten()))
}

/// Returns the details of a dead letter.
pub(super) fn dead_letter(task: &MasterWorkerZnodeFields) -> String {
    let attempts = match task.attempts() {
        1 => "1 attempt".to_owned(),
        attempts => format!("{attempts} attempts"),
    };
    join([attempts].into_iter().chain(task.text("error").map(|error| format!("last error: {error}"))))
}

fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}
