//! The builders that submit one task or many.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, ready};

use super::TaskClient;
use super::driver::TaskBatcherHandle;
use super::handle::{TaskHandle, TaskOutputDecodeFn};
use super::results::TaskResultStream;
use crate::common::codec::CodecError;
use crate::common::error::Error;
use crate::common::paths::MAX_KEY_BYTES;
use crate::common::random;
use crate::master_worker::batch::MAX_WRITE_ITEMS;
use crate::master_worker::record::{TaskRecord, check_word, keyed_name};
use crate::master_worker::span::TaskSubmitTracingSpan;
use crate::reliable_write::acl::AclForZnodeCopy;

/// The number of tasks that a bulk submit encodes ahead: one multi in flight, and the next one.
const MAX_PENDING_SUBMITS: usize = 2 * MAX_WRITE_ITEMS;

/// The encoded inputs of a bulk submit.
pub(super) type BulkSubmitInputIter<'a> = Box<dyn Iterator<Item = Result<Bytes, CodecError>> + Send + 'a>;

/// A task that is about to be submitted. Set its options, and await it to get a [`TaskHandle`].
///
/// The task is created exactly once, even if the reply is lost and the session expires. It runs whether or not its
/// handle is used.
///
/// # Errors
/// - [`Error::TaskTooLarge`] if the task does not fit into a request. A task above 32 KiB must leave 16 KiB to spare
///   for error messages.
/// - [`Error::Invalid`] or [`Error::Codec`] if the kind, an option or the input is invalid.
/// - [`Error::Indeterminate`] if the reply was lost and the client cannot check whether the task was created.
/// - [`Error::Lost`] if the reply was lost and the task was created, but it has been deleted since or this client may
///   not read it. Submitting it again creates a second task.
///
/// # Cancel safety
/// If the future is dropped, the task may or may not be submitted. An [idempotency key](SubmitTaskBuilder::key) makes
/// it safe to submit the task again.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use std::time::Duration;
/// use menagerie_recipes::master_worker::TaskClient;
/// let tasks = TaskClient::new();
/// let remind = || tasks.submit_raw("remind", "ann").key("order-17").delay(Duration::from_hours(1));
/// assert_eq!(remind().await?.name(), remind().await?.name());
/// # Ok(()) });
/// ```
#[must_use = "a task is not submitted until this is awaited"]
pub struct SubmitTaskBuilder<O> {
    settings: SharedTaskSubmitSettings<O>,
    payload: Result<Bytes, CodecError>,
    key: Option<String>,
}

/// Many tasks that are about to be submitted with the same options. Await it to get their [`TaskResultStream`].
///
/// The future consumes the inputs at the rate at which the server accepts them, and resolves when all are submitted. No
/// worker needs to be running. Afterwards the client keeps only the tasks' names. An input that cannot be submitted
/// does not affect the others; the stream yields its error.
///
/// # Errors
/// [`Error::Invalid`] if the kind or an option is invalid. No task was submitted.
///
/// # Cancel safety
/// If the future is dropped, the tasks that were already submitted still run.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::master_worker::TaskClient;
/// let pictures = (0..1000).map(|number| format!("{number}.png"));
/// let results = TaskClient::new().submit_all_raw("resize", pictures).priority(-1).await?;
/// assert_eq!(results.name(999), Some("task-0000000999"));
/// # Ok(()) });
/// ```
#[must_use = "no task is submitted until this is awaited"]
pub struct SubmitAllTasksBuilder<'a, O> {
    settings: SharedTaskSubmitSettings<O>,
    payloads: BulkSubmitInputIter<'a>,
}

/// The parts of a submit that all its tasks share: the client, the kind, the options and the output decoder.
pub(super) struct SharedTaskSubmitSettings<O> {
    tasks: TaskClient,
    record: TaskRecord,
    decode: TaskOutputDecodeFn<O>,
}

/// Defines the methods that set a task's options.
macro_rules! task_options {
    () => {
        /// Limits the run time of each attempt, counted from the start of its handler. There is no limit by default.
        pub fn timeout(mut self, timeout: Duration) -> Self {
            self.settings.record.options.timeout = Some(timeout);
            self
        }

        /// Sets how many attempts may fail before the task goes to the dead letters. The default is 3.
        ///
        /// An error, a panic, a timeout and [some worker deaths](crate::master_worker#attempts) count as failures.
        pub fn max_attempts(mut self, attempts: u32) -> Self {
            self.settings.record.options.retry.max_attempts = attempts;
            self
        }

        /// Sets the backoff after the first failure, which doubles with each further failure up to `max`. The defaults
        /// are one second and five minutes. Each delay is chosen at random between half of the backoff and all of it.
        pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
            let retry = &mut self.settings.record.options.retry;
            (retry.backoff, retry.max_backoff) = (first, max);
            self
        }

        /// Sets the priority. Tasks with a higher one are assigned first, and equal ones in submission order. The
        /// default is 0. Concurrent submits have no defined order.
        pub fn priority(mut self, priority: i32) -> Self {
            self.settings.record.options.priority = priority;
            self
        }

        /// Delays the first attempt. The delay runs on the server's clock, so the clocks of clients do not matter.
        pub fn delay(mut self, delay: Duration) -> Self {
            self.settings.record.options.delay = delay;
            self
        }

        /// Sets how long the outcome is kept if it is not collected. The default is the
        /// [master's](crate::master_worker::Master::result_ttl).
        pub fn result_ttl(mut self, ttl: Duration) -> Self {
            self.settings.record.options.result_ttl = Some(ttl);
            self
        }

        /// Attaches a distributed trace's context, such as a W3C `traceparent` value. The worker records it in the
        /// task's span and passes it to the [handler](crate::master_worker::TaskContext::trace_context).
        pub fn trace_context(mut self, context: impl Into<String>) -> Self {
            self.settings.record.options.trace_context = Some(context.into());
            self
        }
    };
}

impl<O> SubmitTaskBuilder<O> {
    task_options!();

    /// Sets an idempotency key of at most 256 bytes. If a task of this kind with this key exists, the submit returns a
    /// handle to that task, and its own input and options are ignored.
    ///
    /// Reading the result does not delete such a task, so all its submitters get the same outcome, even a failure. The
    /// key becomes free when the outcome [expires](SubmitTaskBuilder::result_ttl).
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }
}

impl<O> SubmitAllTasksBuilder<'_, O> {
    task_options!();
}

impl<O> SharedTaskSubmitSettings<O> {
    pub(super) fn new(tasks: &TaskClient, kind: impl Into<String>, decode: TaskOutputDecodeFn<O>) -> Self {
        SharedTaskSubmitSettings {
            tasks: tasks.clone(),
            record: TaskRecord { kind: kind.into(), ..TaskRecord::default() },
            decode,
        }
    }

    pub(super) fn one(self, payload: Result<Bytes, CodecError>) -> SubmitTaskBuilder<O> {
        SubmitTaskBuilder { settings: self, payload, key: None }
    }

    pub(super) fn many(self, payloads: BulkSubmitInputIter<'_>) -> SubmitAllTasksBuilder<'_, O> {
        SubmitAllTasksBuilder { settings: self, payloads }
    }

    /// Validates the task's kind and options, and opens its tracing span. Returns the span and the batcher that will
    /// submit the task, on the caller's client or else the ambient client.
    async fn begin(&mut self) -> Result<(Arc<TaskBatcherHandle>, Option<Arc<TaskSubmitTracingSpan>>), Error> {
        check_word("task kind", &self.record.kind)?;
        if self.record.options.retry.max_attempts == 0 {
            return Err(Error::Invalid("max_attempts must be at least 1".to_owned()));
        }
        let span = TaskSubmitTracingSpan::open(&self.record.kind);
        self.record.options.link = span.as_ref().map(|span| span.link);
        Ok((self.tasks.driver().await?, span))
    }

    fn encode(&mut self, payload: Bytes) -> Bytes {
        self.record.payload = payload;
        self.record.encode()
    }
}

impl<O: 'static> IntoFuture for SubmitTaskBuilder<O> {
    type Output = Result<TaskHandle<O>, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let SubmitTaskBuilder { mut settings, payload, key } = self;
        Box::pin(async move {
            if key.as_ref().is_some_and(|key| key.is_empty() || key.len() > MAX_KEY_BYTES) {
                return Err(Error::Invalid(format!("an idempotency key must have 1 to {MAX_KEY_BYTES} bytes")));
            }
            let payload = payload?;
            let (driver, span) = settings.begin().await?;
            settings.record.id = key.is_some().then(random::guid);
            let name = key.map(|key| keyed_name(&settings.record.kind, &key));
            let task = driver.create(settings.encode(payload), name, Vec::new(), AclForZnodeCopy::default()).await?;
            if let Some(span) = &span {
                span.record_task(&task.name);
            }
            Ok(TaskHandle::new(driver, task, settings.decode, span))
        })
    }
}

impl<'a, O: 'static> IntoFuture for SubmitAllTasksBuilder<'a, O> {
    type Output = Result<TaskResultStream<O>, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let SubmitAllTasksBuilder { mut settings, mut payloads } = self;
        Box::pin(async move {
            let (driver, span) = settings.begin().await?;
            let (mut pending, mut submitted) = (VecDeque::new(), Vec::new());
            let mut is_exhausted = false;
            loop {
                while !is_exhausted && pending.len() < MAX_PENDING_SUBMITS {
                    match payloads.next() {
                        Some(Ok(payload)) => {
                            let data = settings.encode(payload);
                            let created = driver.create(data, None, Vec::new(), AclForZnodeCopy::default());
                            pending.push_back(Either::Left(created));
                        }
                        Some(Err(error)) => pending.push_back(Either::Right(ready(Err(error.into())))),
                        None => is_exhausted = true,
                    }
                }
                let Some(oldest) = pending.pop_front() else { break };
                submitted.push(oldest.await);
            }
            Ok(TaskResultStream::new(driver, submitted, settings.decode, span))
        })
    }
}

impl<O> fmt::Debug for SubmitTaskBuilder<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubmitTaskBuilder").field("kind", &self.settings.record.kind).finish_non_exhaustive()
    }
}

impl<O> fmt::Debug for SubmitAllTasksBuilder<'_, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubmitAllTasksBuilder").field("kind", &self.settings.record.kind).finish_non_exhaustive()
    }
}
