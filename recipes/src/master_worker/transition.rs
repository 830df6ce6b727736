//! The ways in which an assignment ends, and the operations that record each of them. This is the only code that counts
//! attempts.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Error, Version};
use menagerie_core::wire::{CreateMode, Stat};
use tracing::{debug, warn};
use uuid::Uuid;

use super::batch::{MasterWorkerMultiOp, ZnodeReadResult, is_conflict};
use super::paths::{ID_PREFIX, MasterWorkerPaths, ensure_directory, relative};
use super::record::{TaskOutcomeRecord, TaskRecord, is_keyed};
use crate::common::error::Error as RecipeError;
use crate::common::metrics;
use crate::common::retry::{if_exists, optional, until_answered};
use crate::execution::error::HandlerError;
use crate::reliable_write::acl::AclForZnodeCopy;

/// A task is isolated after it was assigned to this many workers that died.
const MAX_SHARED_DEATHS: u32 = 2;

/// The number of shared worker deaths (the worker also had other tasks) that use no attempt of a task. Further ones
/// count as failures, because an isolated task may never get an idle worker.
///
/// One poison task cannot cause this many for another task: both are isolated after [`MAX_SHARED_DEATHS`], and two
/// isolated tasks never share a worker.
const MAX_UNCOUNTED_DEATHS: u32 = 2 * MAX_SHARED_DEATHS;

/// Returns `true` if the task znode with this `Stat` has or had a `status` child, which holds its outcome.
///
/// The only other child is `id-<uuid>`, which is created with the task if `has_id` is set. A `cversion` beyond that
/// create means that the status was created, or that the task is being deleted by hand. In both cases the task must not
/// run again.
pub(super) fn is_finished(task: &Stat, has_id: bool) -> bool {
    task.cversion > i32::from(has_id)
}

/// A task that is assigned to a worker.
#[derive(Debug, Clone)]
pub(super) struct TaskAssignment {
    pub(super) worker: String,
    pub(super) task: String,
    /// The version of the task znode. It increases whenever an assignment ends without an outcome, so it distinguishes
    /// two assignments of the same task to the same worker.
    pub(super) version: i32,
    pub(super) record: TaskRecord,
}

/// The multi operations that end a task's assignment to a worker and record the reason, such as success, a retry or a
/// move to the dead letters. They have not been committed yet.
#[derive(Debug)]
pub(super) struct PreparedAssignmentEnd {
    assignment: TaskAssignment,
    ending: TaskAssignmentEndReason,
    ops: Vec<MasterWorkerMultiOp>,
    /// The znodes of an older dead letter with the same idempotency key, which `ops` deletes.
    replaced: Vec<String>,
}

#[derive(Debug)]
enum TaskAssignmentEndReason {
    Done(Bytes),
    Retry,
    HandBack,
    DeadLetter,
    /// A failure whose task is too large to be copied to the dead letters.
    Fail,
    /// Deletes only the assignment.
    Unassign,
}

impl TaskAssignment {
    /// Returns the path of a znode that exists only as long as this task, if another task can reuse the task's name.
    pub(super) fn id_path(&self, paths: &MasterWorkerPaths) -> Option<String> {
        self.record.id.map(|id| paths.task_id(&self.task, id))
    }

    /// Adds a check to `ops` that fails if the task has been replaced by another one with the same idempotency key.
    pub(super) fn with_id_check(
        &self,
        paths: &MasterWorkerPaths,
        ops: impl IntoIterator<Item = MasterWorkerMultiOp>,
    ) -> Vec<MasterWorkerMultiOp> {
        self.id_path(paths).map(|path| MasterWorkerMultiOp::Check(path, Version::Any)).into_iter().chain(ops).collect()
    }

    /// Ends the assignment with the result of its handler.
    pub(super) fn complete(
        mut self,
        paths: &MasterWorkerPaths,
        result: Result<Bytes, HandlerError>,
    ) -> PreparedAssignmentEnd {
        let error = match result {
            Ok(output) => return self.end(paths, TaskAssignmentEndReason::Done(output)),
            Err(error) => error,
        };
        let TaskRecord { history, options, .. } = &mut self.record;
        (history.failures, history.isolate) = (history.failures.saturating_add(1), false);
        history.set_error(&self.worker, error.message());
        let delay = options.retry.next_delay(history.failures, &error);
        options.delay = delay.unwrap_or_default();
        let ending = if delay.is_some() { TaskAssignmentEndReason::Retry } else { TaskAssignmentEndReason::DeadLetter };
        self.end(paths, ending)
    }

    /// Ends the assignment without using an attempt.
    pub(super) fn hand_back(mut self, paths: &MasterWorkerPaths) -> PreparedAssignmentEnd {
        self.record.options.delay = Duration::ZERO;
        self.end(paths, TaskAssignmentEndReason::HandBack)
    }

    /// Ends the assignment of a worker that has died. `was_alone` is whether the worker had no other task.
    pub(super) fn after_death(mut self, paths: &MasterWorkerPaths, was_alone: bool) -> PreparedAssignmentEnd {
        let TaskRecord { history, options, .. } = &mut self.record;
        let is_failure = was_alone || history.deaths >= MAX_UNCOUNTED_DEATHS;
        if is_failure {
            history.failures = history.failures.saturating_add(1);
        } else {
            history.deaths += 1;
        }
        let max_attempts = options.retry.max_attempts;
        history.isolate |= history.deaths >= MAX_SHARED_DEATHS || history.attempts() >= max_attempts.saturating_sub(1);
        history.set_error(&self.worker, "the worker died or lost its session");
        options.delay = Duration::ZERO;
        let is_exhausted = is_failure && history.failures >= max_attempts;
        let ending = if is_exhausted { TaskAssignmentEndReason::DeadLetter } else { TaskAssignmentEndReason::Retry };
        let mut transition = self.end(paths, ending);
        if !was_alone {
            // Record that the worker had several tasks. Otherwise a master that finds only one left in the inbox would
            // count the worker's death as a failure of that task.
            transition.mark_inbox_shared(paths);
        }
        transition
    }

    fn end(self, paths: &MasterWorkerPaths, ending: TaskAssignmentEndReason) -> PreparedAssignmentEnd {
        let ops = self.ops(paths, &ending);
        PreparedAssignmentEnd { assignment: self, ending, ops, replaced: Vec::new() }
    }

    fn ops(&self, paths: &MasterWorkerPaths, ending: &TaskAssignmentEndReason) -> Vec<MasterWorkerMultiOp> {
        let TaskAssignment { worker, task, record, .. } = self;
        let (version, unassign) =
            (Version::Is(self.version), MasterWorkerMultiOp::Delete(paths.assignment(worker, task)));
        let (worker, attempts) = (worker.clone(), self.attempts(ending));
        let status = match ending {
            TaskAssignmentEndReason::Unassign => return vec![unassign],
            TaskAssignmentEndReason::Retry | TaskAssignmentEndReason::HandBack => {
                let rewrite = MasterWorkerMultiOp::Set(paths.task(task), record.encode(), version);
                return self.with_id_check(paths, [rewrite, unassign]);
            }
            TaskAssignmentEndReason::Done(output) => {
                TaskOutcomeRecord::Done { worker, attempts, output: output.clone() }
            }
            TaskAssignmentEndReason::DeadLetter | TaskAssignmentEndReason::Fail => TaskOutcomeRecord::Failed {
                worker,
                attempts,
                message: record.history.error.clone().unwrap_or_default(),
            },
        };
        let mut ops = vec![
            MasterWorkerMultiOp::Check(paths.task(task), version),
            // Delete first, so that the status fits into a full quota of znodes.
            unassign,
            MasterWorkerMultiOp::Create(paths.status(task), status.encode()),
        ];
        if matches!(ending, TaskAssignmentEndReason::DeadLetter) {
            // The dead letter gets the client's default ACL, not the task's. The task's ACL might deny deletes to
            // workers, which must replace this dead letter if a later task with the same idempotency key fails.
            let letter = TaskRecord { id: None, ..record.clone() };
            ops.push(MasterWorkerMultiOp::Create(paths.dead_letter(task), letter.encode()));
            ops.extend(record.id.map(|id| MasterWorkerMultiOp::Create(paths.dead_letter_id(task, id), Bytes::new())));
        }
        self.with_id_check(paths, ops)
    }

    fn attempts(&self, ending: &TaskAssignmentEndReason) -> u32 {
        self.record.history.attempts().saturating_add(u32::from(matches!(ending, TaskAssignmentEndReason::Done(_))))
    }
}

impl PreparedAssignmentEnd {
    /// Returns the transition that only deletes the assignment, for a task that is finished or deleted.
    pub(super) fn unassign(paths: &MasterWorkerPaths, worker: &str, task: &str) -> Self {
        let (worker, task) = (worker.to_owned(), task.to_owned());
        TaskAssignment { worker, task, version: 0, record: TaskRecord::default() }
            .end(paths, TaskAssignmentEndReason::Unassign)
    }

    /// Records that the worker had several tasks, by adding a `setData` of its inbox (the parent of its assignments).
    ///
    /// If the worker dies, the master does not treat an assignment that is older than the inbox's `mzxid` as the
    /// worker's only task, even if no other is left.
    pub(super) fn mark_inbox_shared(&mut self, paths: &MasterWorkerPaths) {
        self.ops.push(MasterWorkerMultiOp::Set(paths.inbox(&self.assignment.worker), Bytes::new(), Version::Any));
    }

    pub(super) fn ops(&self) -> &[MasterWorkerMultiOp] {
        &self.ops
    }

    /// Returns `true` if the transition writes the task's status.
    pub(super) fn is_final(&self) -> bool {
        matches!(
            self.ending,
            TaskAssignmentEndReason::Done(_) | TaskAssignmentEndReason::DeadLetter | TaskAssignmentEndReason::Fail
        )
    }

    /// Returns `true` if the transition records how an attempt ended.
    pub(super) fn ends_attempt(&self) -> bool {
        !matches!(self.ending, TaskAssignmentEndReason::HandBack | TaskAssignmentEndReason::Unassign)
    }

    /// Replaces a transition that is too large for a request with a smaller one. A success, a retry or a dead letter
    /// becomes a final failure, a final failure loses half of its message, and a hand-back only deletes the assignment.
    /// `limit` goes into the error message.
    pub(super) fn shrink(&mut self, paths: &MasterWorkerPaths, limit: &str) {
        let mut assignment = self.assignment.clone();
        let inbox = paths.inbox(&assignment.worker);
        let marks_inbox = matches!(self.ops.last(), Some(MasterWorkerMultiOp::Set(path, ..)) if *path == inbox);
        *self = match &self.ending {
            TaskAssignmentEndReason::Done(output) => {
                let message = format!("the output of {} bytes is too large: {limit}", output.len());
                assignment.complete(paths, Err(HandlerError::permanent(message)))
            }
            TaskAssignmentEndReason::Fail => {
                if let Some(error) = &mut assignment.record.history.error {
                    error.truncate(error.floor_char_boundary(error.len() / 2));
                }
                assignment.end(paths, TaskAssignmentEndReason::Fail)
            }
            TaskAssignmentEndReason::Retry | TaskAssignmentEndReason::DeadLetter => {
                let history = &mut assignment.record.history;
                let error = history.error.take().unwrap_or_default();
                history.set_error(&assignment.worker, &format!("{error} (the task is too large to keep: {limit})"));
                assignment.end(paths, TaskAssignmentEndReason::Fail)
            }
            TaskAssignmentEndReason::HandBack | TaskAssignmentEndReason::Unassign => {
                assignment.end(paths, TaskAssignmentEndReason::Unassign)
            }
        };
        if marks_inbox {
            self.mark_inbox_shared(paths);
        }
    }

    /// Handles `error` if the dead letter could not be created. Returns `true` if a retry can now succeed.
    ///
    /// Task names with an idempotency key are reused, and the newer dead letter replaces the older one in the same
    /// multi. Other names repeat only if `/tasks` was recreated. The older dead letter is then unrelated, so it is
    /// renamed.
    pub(super) async fn make_room_for_dead_letter(
        &mut self,
        client: &Client,
        paths: &MasterWorkerPaths,
        error: &Error,
    ) -> bool {
        if error.path().is_none_or(|path| relative(path, &paths.dead).is_none()) {
            return false;
        }
        let path = paths.dead_letter(&self.assignment.task);
        if is_keyed(&self.assignment.task) && (is_conflict(error) || error.is_not_empty()) {
            let Ok(found) = dead_letter_znodes(client, &path).await else { return false };
            let znodes = found.map_or_default(|(znodes, _)| znodes);
            if znodes != self.replaced || error.is_node_exists() {
                self.replace_dead_letter(&path, znodes);
                return true;
            }
        } else if error.is_node_exists() {
            let Err(error) = rename_dead_letter(client, &path).await else { return true };
            warn!(path, %error, "cannot rename the dead letter that has this failed task's name; retrying later");
            return false;
        }
        error.is_no_node() && ensure_directory(client, &paths.dead).await.is_ok()
    }

    /// Makes the transition delete `znodes` just before it creates the dead letter at `path`.
    ///
    /// The checks of the task stay first, so that an obsolete transition is always rejected as obsolete.
    fn replace_dead_letter(&mut self, path: &str, znodes: Vec<String>) {
        let is_create = |op: &_| matches!(op, MasterWorkerMultiOp::Create(created, _) if created == path);
        if let Some(create) = self.ops.iter().position(is_create) {
            let deletes = znodes.iter().cloned().map(MasterWorkerMultiOp::Delete);
            self.ops.splice(create - self.replaced.len()..create, deletes);
            self.replaced = znodes;
        }
    }

    /// Logs the transition and records its metrics, after it was committed.
    pub(super) fn report(&self) {
        let TaskAssignment { worker, task, record, .. } = &self.assignment;
        let (attempts, error) = (self.assignment.attempts(&self.ending), record.history.error.as_deref());
        match self.ending {
            TaskAssignmentEndReason::Done(_) => metrics::task_attempts(&record.kind, "done", attempts),
            TaskAssignmentEndReason::DeadLetter | TaskAssignmentEndReason::Fail => {
                warn!(task, worker, attempts, error, "task failed and will not be retried");
                metrics::task_attempts(&record.kind, "failed", attempts);
            }
            TaskAssignmentEndReason::Retry => debug!(task, worker, attempts, error, "task will be retried"),
            TaskAssignmentEndReason::HandBack | TaskAssignmentEndReason::Unassign => {
                debug!(task, worker, "assignment removed");
            }
        }
    }
}

/// Rewrites a task whose `id` field does not match its `id-<uuid>` child, and returns the task's current data.
///
/// The multis that end an attempt or expire the task derive the child's path from that field, so a mismatch can make
/// them fail. A wrong ID is kept in `invalid_fields`, which makes a worker fail the task.
pub(super) async fn repair_id(
    client: &Client,
    paths: &MasterWorkerPaths,
    task: &str,
    read: ZnodeReadResult,
) -> ZnodeReadResult {
    let Ok(Some((data, stat))) = &read else { return read };
    let mut record = TaskRecord::decode(data);
    if record.id.is_none() && !is_keyed(task) {
        return read;
    }
    let path = paths.task(task);
    let Some((children, current)) = if_exists(|| client.get_children_with_stat(&path)).await? else {
        return read;
    };
    let id = children.iter().find_map(|child| Uuid::try_parse(child.strip_prefix(ID_PREFIX)?).ok());
    let is_being_deleted = id.is_none() && is_finished(&current, true);
    if id == record.id || current.mzxid != stat.mzxid || is_being_deleted {
        return read;
    }
    if record.id.is_some() {
        warn!(
            task,
            "task will fail: the id= in its data matches no id-* child znode; manually created tasks must omit id="
        );
    } else {
        warn!(task, "the id field was removed from a task's data; restoring it");
    }
    record.invalid_fields.extend(record.id.map(|wrong| format!("id={wrong}:no-matching-child-znode")));
    record.id = id;
    let checked = id.map_or_else(|| path.clone(), |id| paths.task_id(task, id));
    let rewrite = client.multi().check(&checked, Version::Any);
    match rewrite.set_data(&path, record.encode(), Version::Is(stat.version)).commit().await {
        Err(error) if !is_conflict(&error) => Err(error),
        _ => if_exists(|| client.get_data(&path)).await,
    }
}

/// Moves the dead letter at `path`, if there is one, to a name that ends with its czxid.
async fn rename_dead_letter(client: &Client, path: &str) -> Result<(), RecipeError> {
    // The dead letter may be replaced between these reads, for example during a reconnect. Read the data last, so that
    // the multi is least likely to delete a newer dead letter and keep the data of an older one.
    let options = AclForZnodeCopy::read(client, path).await?.options(CreateMode::Persistent);
    let Some((znodes, _)) = dead_letter_znodes(client, path).await? else { return Ok(()) };
    let Some((data, stat)) = if_exists(|| client.get_nullable_data(path)).await? else { return Ok(()) };
    let delete = znodes.iter().fold(client.multi(), |multi, znode| multi.delete(znode, Version::Any));
    let renamed = format!("{path}-{:x}", stat.czxid.0);
    optional(delete.create_nullable(&renamed, data, options).commit().await)?;
    Ok(())
}

/// Deletes the dead letter at `path`, if there is one.
pub(super) async fn delete_dead_letter(client: &Client, path: &str) -> Result<(), Error> {
    match until_answered(|| client.delete(path, Version::Any)).await {
        Err(error) if error.is_not_empty() => {}
        deleted => return optional(deleted).map(drop),
    }
    let Some((znodes, _)) = dead_letter_znodes(client, path).await? else { return Ok(()) };
    let delete = || znodes.iter().fold(client.multi(), |multi, znode| multi.delete(znode, Version::Any)).commit();
    if_exists(delete).await.map(drop)
}

/// Returns the znodes of the dead letter at `path` in deletion order, and its `Stat`. Returns `None` if it is missing.
///
/// A multi that deletes these znodes fails if a newer dead letter has taken the path, because that one has another ID
/// child. A version check would not detect this: every dead letter has version 0.
pub(super) async fn dead_letter_znodes(client: &Client, path: &str) -> Result<Option<(Vec<String>, Stat)>, Error> {
    let Some((children, stat)) = if_exists(|| client.get_children_with_stat(path)).await? else {
        return Ok(None);
    };
    let ids = children.iter().filter(|child| child.starts_with(ID_PREFIX)).map(|child| format!("{path}/{child}"));
    Ok(Some((ids.chain([path.to_owned()]).collect(), stat)))
}

/// Returns `true` if a transition was rejected because its task or its assignment has changed.
pub(super) fn is_obsolete(paths: &MasterWorkerPaths, error: &Error) -> bool {
    is_conflict(error) && error.path().is_none_or(|path| relative(path, &paths.dead).is_none())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Applies events to a task with three attempts. Each letter is one event:
    /// - `s`: the task's worker dies while it also has other tasks (shared).
    /// - `a`: the task's worker dies while it has only this task (alone).
    /// - `f`: the handler returns a retryable error.
    ///
    /// Returns the state after each event: `r` to retry, `i` to retry in isolation and `d` for a dead letter.
    fn states(events: &str) -> String {
        let paths = MasterWorkerPaths::new("/");
        let mut assignment =
            TaskAssignment { worker: "w".into(), task: "t".into(), version: 0, record: TaskRecord::default() };
        let mut states = String::new();
        for event in events.chars() {
            let transition = match event {
                'f' => assignment.complete(&paths, Err("busy".into())),
                _ => assignment.after_death(&paths, event == 'a'),
            };
            let is_isolated = transition.assignment.record.history.isolate;
            states.push(match (transition.is_final(), is_isolated) {
                (true, _) => 'd',
                (false, true) => 'i',
                (false, false) => 'r',
            });
            assignment = transition.assignment;
        }
        states
    }

    /// Regression test: a task that had shared two deaths with a poison task became a dead letter when it then lost one
    /// worker by itself.
    #[test]
    fn shared_deaths_use_no_attempt_even_after_a_death_alone() {
        let cases = [("fff", "rrd"), ("aaa", "rid"), ("ssaaa", "riiid"), ("fsaa", "riid"), ("ssssfff", "riiirrd")];
        for (events, expected) in cases {
            assert_eq!(states(events), expected, "{events}");
        }
    }

    /// Regression test: a poison task that always ran beside a long task killed workers forever.
    #[test]
    fn task_that_is_never_alone_kills_a_limited_number_of_workers() {
        assert_eq!(states("sssssss"), "riiiiid");
    }

    /// Regression test: without this write, a master could blame a worker's death on the last task left in its inbox.
    #[test]
    fn shrinking_keeps_the_write_that_marks_the_inbox_as_shared() {
        let paths = MasterWorkerPaths::new("/");
        let assignment =
            TaskAssignment { worker: "w".into(), task: "t".into(), version: 0, record: TaskRecord::default() };
        let mut transition = assignment.after_death(&paths, false);
        transition.shrink(&paths, "1024 bytes");
        assert_matches!(transition.ops(), [.., MasterWorkerMultiOp::Set(path, ..)] if *path == paths.inbox("w"));
    }

    /// Regression test: a failure whose message exceeded the request size limit was retried forever at the same size.
    #[test]
    fn oversized_failure_gets_a_shorter_message() {
        let paths = MasterWorkerPaths::new("/");
        let assignment =
            TaskAssignment { worker: "w".into(), task: "t".into(), version: 0, record: TaskRecord::default() };
        let mut transition = assignment.complete(&paths, Err(HandlerError::permanent("€".repeat(1000))));
        for _ in 0..3 {
            transition.shrink(&paths, "1024 bytes");
        }
        assert_matches!(transition.ops(), [_, _, MasterWorkerMultiOp::Create(_, status)] if status.len() < 600);
    }
}
