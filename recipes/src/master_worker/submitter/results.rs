//! The stream of outcomes of many tasks.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::stream::{self, BoxStream, FusedStream};
use futures_util::{FutureExt, Stream, StreamExt};
use menagerie_core::client::OneshotWatch;
use tokio::sync::oneshot;

use super::driver::TaskBatcherHandle;
use super::handle::{TaskOutputDecodeFn, decode_outcome, is_delivered};
use super::task_ref::TaskRef;
use crate::common::error::Error;
use crate::master_worker::record::TaskOutcomeRecord;
use crate::master_worker::span::TaskSubmitTracingSpan;

/// The number of unfinished tasks that a stream watches at a time. It keeps well below a server's limit on watches.
const MAX_WATCHED_TASKS: usize = 16_384;
/// The number of outcomes that a stream reads ahead of its consumer.
const MAX_BUFFERED_OUTCOMES: usize = 256;
/// The number of yielded tasks that may await deletion before the stream pauses.
const MAX_PENDING_DELETIONS: usize = 1024;

/// A finished task's status and watch, with the task's index.
type TaskOutcomeWithIndex = (usize, Result<(TaskOutcomeRecord, Option<OneshotWatch>), Error>);

/// The outcomes of many tasks in the order of their completion. Each item has the index of its task in the input.
///
/// An item is like the return value of [`TaskHandle::result`](super::TaskHandle::result). The errors of tasks that
/// could not be submitted come first. The stream watches at most 16,384 tasks at a time, in the order of the input, so
/// a later task that finishes early is yielded once it is in that window.
///
/// Outcomes stay on the server until the stream is polled or they expire, and a task is deleted only after its outcome
/// was yielded. The stream ends once all deletions are done. If it is dropped earlier, the remaining tasks still run,
/// and [`TaskClient::attach_all`](super::TaskClient::attach_all) can collect them.
///
/// Like a [`TaskHandle`](super::TaskHandle), the stream ignores later tasks that reuse a name after `/tasks` was
/// deleted. It reads up to 256 outcomes ahead, though. If the name of such a task is reused before its outcome is
/// yielded, the stream yields the correct outcome, but deletes the new task if that has finished.
///
/// ```
/// # use menagerie_recipes::master_worker::{Master, TaskClient, Worker};
/// # menagerie_recipes::testing::doc_example(async |_| {
/// # tokio::spawn(Master::new().run());
/// # tokio::spawn(Worker::new().handle_raw("echo", async |input, _| Ok(input)).run());
/// use futures_util::StreamExt;
/// let words = ["one", "two", "three"];
/// let mut results = TaskClient::new().submit_all_raw("echo", words).await?;
/// while let Some((index, output)) = results.next().await {
///     assert_eq!(output?, words[index]);
/// }
/// # Ok(()) });
/// ```
#[must_use = "the tasks are not collected unless the stream is polled"]
pub struct TaskResultStream<O> {
    driver: Arc<TaskBatcherHandle>,
    tasks: Arc<[Option<TaskRef>]>,
    decode: TaskOutputDecodeFn<O>,
    statuses: stream::Fuse<BoxStream<'static, TaskOutcomeWithIndex>>,
    deletions: VecDeque<oneshot::Receiver<()>>,
    deletes_on_next_poll: bool,
    /// The index and the watch of the last yielded task, until its deletion starts.
    yielded: Option<(usize, Option<OneshotWatch>)>,
    _span: Option<Arc<TaskSubmitTracingSpan>>,
}

impl<O> TaskResultStream<O> {
    /// Creates the stream from each task, or the reason why it was not submitted.
    pub(super) fn new(
        driver: Arc<TaskBatcherHandle>,
        submitted: Vec<Result<TaskRef, Error>>,
        decode: TaskOutputDecodeFn<O>,
        span: Option<Arc<TaskSubmitTracingSpan>>,
    ) -> Self {
        let mut rejected: Vec<TaskOutcomeWithIndex> = Vec::new();
        let tasks = submitted.into_iter().enumerate();
        let tasks: Arc<[_]> =
            tasks.map(|(index, task)| task.map_err(|error| rejected.push((index, Err(error)))).ok()).collect();
        let (source, all_tasks) = (Arc::clone(&driver), Arc::clone(&tasks));
        let waits = (0..tasks.len()).filter_map(move |index| {
            let (driver, task) = (Arc::clone(&source), all_tasks[index].clone()?);
            Some(async move {
                let finished = driver.wait(&task).await;
                (index, driver, task, finished)
            })
        });
        let reads =
            stream::iter(waits).buffer_unordered(MAX_WATCHED_TASKS).map(|(index, driver, task, finished)| async move {
                match finished {
                    Ok(watch) => (index, driver.read_outcome(&task, watch).await),
                    Err(error) => (index, Err(error)),
                }
            });
        let statuses = stream::iter(rejected).chain(reads.buffer_unordered(MAX_BUFFERED_OUTCOMES)).boxed().fuse();
        TaskResultStream {
            driver,
            tasks,
            decode,
            statuses,
            deletions: VecDeque::new(),
            deletes_on_next_poll: false,
            yielded: None,
            _span: span,
        }
    }

    /// Returns the name of the task at `index` of the input, or `None` if its submission returned an error. The stream
    /// yields that error. After [`Error::Indeterminate`], the task may exist nevertheless.
    pub fn name(&self, index: usize) -> Option<&str> {
        Some(&self.tasks.get(index)?.as_ref()?.name)
    }

    /// Delays the deletion of each yielded task until the stream is polled again. A consumer that fails to store an
    /// outcome can then drop the stream, and collect that task later.
    pub fn delete_on_next_poll(mut self) -> Self {
        self.deletes_on_next_poll = true;
        self
    }

    fn delete_yielded(&mut self) {
        if let Some((index, watch)) = self.yielded.take() {
            let task = self.name(index).unwrap_or_default();
            self.deletions.push_back(self.driver.collect(task, watch));
        }
    }

    /// Waits until at most `limit` deletions are pending.
    fn poll_deletions(&mut self, context: &mut Context<'_>, limit: usize) -> Poll<()> {
        while self.deletions.len() > limit
            && let Some(deletion) = self.deletions.front_mut()
        {
            let _finished = ready!(deletion.poll_unpin(context));
            self.deletions.pop_front();
        }
        Poll::Ready(())
    }
}

impl<O> Stream for TaskResultStream<O> {
    type Item = (usize, Result<O, Error>);

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        this.delete_yielded();
        ready!(this.poll_deletions(context, MAX_PENDING_DELETIONS));
        let Some((index, status)) = ready!(this.statuses.poll_next_unpin(context)) else {
            return this.poll_deletions(context, 0).map(|()| None);
        };
        let output = status.and_then(|(record, watch)| {
            let task = this.name(index).unwrap_or_default();
            let outcome = decode_outcome(&this.driver, task, record, this.decode);
            if is_delivered(&outcome) {
                this.yielded = Some((index, watch));
            }
            Ok(outcome?.output)
        });
        if !this.deletes_on_next_poll {
            this.delete_yielded();
        }
        Poll::Ready(Some((index, output)))
    }
}

impl<O> FusedStream for TaskResultStream<O> {
    fn is_terminated(&self) -> bool {
        self.statuses.is_done() && self.deletions.is_empty() && self.yielded.is_none()
    }
}

impl<O> fmt::Debug for TaskResultStream<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskResultStream").field("tasks", &self.tasks.len()).finish_non_exhaustive()
    }
}
