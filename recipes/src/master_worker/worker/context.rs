//! A handler's view of the attempt that it runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use menagerie_core::client::Client;
use menagerie_core::wire::Zxid;
use tokio::sync::Notify;
use uuid::Uuid;

use crate::common::weak_value_map::WeakValueMap;
use crate::guard::fence::{FencedMulti, FencingToken};
use crate::guard::monitor::GuardLossSignal;
use crate::master_worker::paths::MasterWorkerPaths;
use crate::master_worker::transition::TaskAssignment;

/// The value of [`SharedTaskAttemptState::progress`] while there is no new progress. It is a NaN, which handlers cannot
/// report.
const NO_PROGRESS: u64 = u64::MAX;

/// The second argument of a handler: it describes the current attempt, reports progress and fences writes.
///
/// ```
/// use menagerie_recipes::master_worker::Worker;
/// use menagerie_recipes::client::Version;
/// let worker = Worker::new().handle_raw("restock", async |amount, ctx| {
///     println!("{}, attempt {}", ctx.task(), ctx.attempt());
///     ctx.progress(0.5);
///     // The write succeeds only while this attempt has the task.
///     ctx.fenced().set_data("/stock", amount, Version::Any).commit().await?;
///     Ok("ok".into())
/// });
/// # drop(worker);
/// ```
#[derive(Debug, Clone)]
pub struct TaskContext(pub(super) Arc<SharedTaskAttemptState>);

/// The state shared by all task attempts on one worker. It is replaced each time the worker registers.
#[derive(Debug)]
pub(super) struct SharedWorkerState {
    /// A handle that is bound to the session that owns the registration.
    pub(super) client: Client,
    pub(super) paths: Arc<MasterWorkerPaths>,
    pub(super) czxid: Zxid,
    /// Shared by all registrations of the worker, because a handler can outlive its registration.
    pub(super) fences: Arc<TaskFenceKeysInUse>,
    /// Wakes the worker's loop when a handler reports progress or marks its attempt as not started.
    pub(super) attempt_changed: Notify,
}

/// The fences of the attempts that still have a [`TaskContext`] or an uncommitted [`FencedMulti`], by task name, task
/// version and task id. A fence can check only these values, so two attempts of one worker must never share them.
#[derive(Debug)]
pub(super) struct TaskFenceKeysInUse(WeakValueMap<(String, i32, Option<Uuid>), ()>);

impl TaskFenceKeysInUse {
    pub(super) fn new() -> Self {
        TaskFenceKeysInUse(WeakValueMap::new())
    }

    /// Reserves the fence of `assignment` until the result is dropped. Returns `None` if an earlier attempt has it.
    pub(super) fn reserve(&self, assignment: &TaskAssignment) -> Option<Arc<()>> {
        let mut is_new = false;
        let key = (assignment.task.clone(), assignment.version, assignment.record.id);
        let reservation = self.0.get_or_create(key, || is_new = true);
        is_new.then_some(reservation)
    }
}

/// The state of one attempt, which its handler and the worker's loop share.
#[derive(Debug)]
pub(super) struct SharedTaskAttemptState {
    pub(super) assignment: TaskAssignment,
    /// The czxid of the assignment znode.
    czxid: Zxid,
    registration: Arc<SharedWorkerState>,
    /// The loss of the worker's registration.
    lost: GuardLossSignal,
    /// Set by the handler's start or by a hand-back, whichever comes first. `mark_unstarted` clears it.
    is_claimed: AtomicBool,
    is_over: AtomicBool,
    progress: AtomicU64,
    /// This attempt's entry in [`TaskFenceKeysInUse`].
    fence: Arc<()>,
}

impl TaskContext {
    /// Returns the task's name, such as `task-0000000000`.
    pub fn task(&self) -> &str {
        &self.0.assignment.task
    }

    /// Returns the number of this attempt, starting at 1.
    ///
    /// The count includes attempts whose worker died. It can exceed the task's `max_attempts`, because a death that
    /// another task may have caused does not use up an attempt.
    pub fn attempt(&self) -> u32 {
        self.0.assignment.record.history.attempts().saturating_add(1)
    }

    /// Reports the finished share of the work, from 0 to 1. The submitter sees it in
    /// [`TaskStatus::Assigned`](crate::master_worker::TaskStatus::Assigned).
    ///
    /// This only stores the value, so it can be called in a tight loop. The worker writes the latest values of its
    /// tasks at most five times a second. Values outside the range are clamped, and NaN is ignored.
    pub fn progress(&self, fraction: f64) {
        if !fraction.is_nan()
            && self.0.progress.swap(fraction.clamp(0.0, 1.0).to_bits(), Ordering::AcqRel) == NO_PROGRESS
        {
            self.0.registration.attempt_changed.notify_one();
        }
    }

    /// Returns `true` if this attempt is over: the handler returned or timed out, the task was cancelled, or the worker
    /// has lost the task or handed it back.
    ///
    /// An async handler is then dropped at its next await point. A blocking handler should check this regularly and
    /// return. Its result is discarded.
    pub fn is_cancelled(&self) -> bool {
        // A blocking handler can run before the worker's async tasks have noticed the loss, for example after a pause
        // of the process.
        if self.0.lost.loss().is_some() {
            self.0.end();
        }
        self.0.is_over.load(Ordering::Acquire)
    }

    /// Returns the submitter's [trace context](crate::master_worker::SubmitTaskBuilder::trace_context), if it set one.
    pub fn trace_context(&self) -> Option<&str> {
        self.0.assignment.record.options.trace_context.as_deref()
    }

    /// Returns a fencing token for external resources. It increases each time the task is assigned.
    pub fn token(&self) -> FencingToken {
        self.0.czxid.into()
    }

    /// Starts a batch of writes that is applied only while this attempt's assignment exists. It fails once another
    /// attempt has started, even on the same worker, or if a new task has reused its idempotency key. After a timeout
    /// or a cancellation, it can still succeed until the assignment is deleted.
    pub fn fenced(&self) -> FencedMulti {
        let (TaskAssignment { worker, task, version, .. }, registration) = (&self.0.assignment, &self.0.registration);
        let assignment = registration.paths.assignment(worker, task);
        let id = self.0.assignment.id_path(&registration.paths);
        FencedMulti::new(&registration.client, [assignment.as_str()].into_iter().chain(id.as_deref())).while_version(
            registration.paths.task(task),
            *version,
            Arc::clone(&self.0.fence),
        )
    }

    /// Marks this attempt as not started, so that a worker that shuts down hands it back without a grace period.
    ///
    /// `menagerie-run` calls this if it cannot start a command. It is not part of the public interface.
    #[doc(hidden)]
    pub fn mark_unstarted(&self) {
        self.0.is_claimed.store(false, Ordering::Release);
        // Wake the worker's loop: if it is already shutting down, it can now hand this task back.
        self.0.registration.attempt_changed.notify_one();
    }
}

impl SharedTaskAttemptState {
    pub(super) fn new(
        assignment: TaskAssignment,
        czxid: Zxid,
        registration: Arc<SharedWorkerState>,
        lost: GuardLossSignal,
        fence: Arc<()>,
    ) -> Arc<Self> {
        let (is_claimed, is_over, progress) = (false.into(), false.into(), NO_PROGRESS.into());
        Arc::new(SharedTaskAttemptState { assignment, czxid, registration, lost, is_claimed, is_over, progress, fence })
    }

    /// Returns `true` for the first caller only. This decides the race between starting the handler and handing the
    /// unstarted task back.
    pub(super) fn claim(&self) -> bool {
        !self.is_claimed.swap(true, Ordering::AcqRel)
    }

    /// Marks the attempt as over. Returns `false` if it was already over.
    pub(super) fn end(&self) -> bool {
        !self.is_over.swap(true, Ordering::AcqRel)
    }

    pub(super) fn has_progress(&self) -> bool {
        self.progress.load(Ordering::Acquire) != NO_PROGRESS
    }

    /// Returns the progress that was reported since the last call.
    pub(super) fn take_progress(&self) -> Option<f64> {
        Some(self.progress.swap(NO_PROGRESS, Ordering::AcqRel)).filter(|bits| *bits != NO_PROGRESS).map(f64::from_bits)
    }
}
