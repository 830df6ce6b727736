//! Runs a handler for each item of a queue, with retries, dead letters and graceful shutdown.

use std::fmt;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use menagerie_core::wire::{ErrorCode, path};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tracing::{Instrument, debug, debug_span, warn};

use super::delivery::QueueDelivery;
use super::prefetch::QueueItemPrefetcher;
use super::take::QueueItemTaker;
use crate::common::error::Error;
use crate::common::shutdown::RecipeShutdownSignal;
use crate::execution::attempt::run_attempt;
use crate::execution::drain::{DEFAULT_GRACE_PERIOD, DrainableJobConsumer, run_and_drain};
use crate::execution::error::HandlerError;
use crate::execution::retry_policy::HandlerRetryPolicy;
use crate::guard::fence::FencingToken;

/// The number of items that a consumer may hold beyond its concurrency. In a layout without delays, a failed item stays
/// locked during its backoff.
const MAX_ITEMS_IN_BACKOFF: usize = 256;

/// How long a consumer waits for its other handlers to finish, so that an item's last allowed delivery can run alone.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(30);

type QueueItemHandlerFn<T> =
    Arc<dyn Fn(T, QueueHandlerContext) -> BoxFuture<'static, Result<(), HandlerError>> + Send + Sync>;

/// A consumer that calls a handler for each item. Created by [`Queue::consume`](super::Queue::consume).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// # let shutdown = async {};
/// use std::time::Duration;
/// use menagerie_recipes::Queue;
/// Queue::<u32>::at("/numbers")
///     .consume(4, async |number, _| if number > 0 { Ok(()) } else { Err("zero".into()) })
///     .timeout(Duration::from_secs(30))
///     .backoff(Duration::from_millis(100), Duration::from_secs(10))
///     .run_until(shutdown)
///     .await?;
/// # Ok(()) });
/// ```
#[must_use = "nothing is consumed until `run` or `run_until` is awaited"]
pub struct QueueConsumerBuilder<T> {
    consumer: QueueItemTaker<T>,
    handler: QueueItemHandlerFn<T>,
    concurrency: u16,
    timeout: Option<Duration>,
    retry: HandlerRetryPolicy,
    grace_period: Duration,
}

/// Information about the delivery that a handler is processing.
///
/// ```
/// use menagerie_recipes::Queue;
/// let consumer = Queue::<String>::at("/mails").consume(1, async |mail, context| {
///     println!("{mail}: attempt {} of {}", context.attempt(), context.item());
///     Ok(())
/// });
/// # drop(consumer);
/// ```
#[derive(Debug, Clone)]
pub struct QueueHandlerContext {
    item: String,
    attempt: u32,
    token: FencingToken,
}

impl QueueHandlerContext {
    /// Returns the path of the item's znode.
    pub fn item(&self) -> &str {
        &self.item
    }

    /// Returns the delivery count of the item, starting at 1. It includes deliveries to consumers that crashed.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the fencing token, which is higher for each later delivery.
    pub fn token(&self) -> FencingToken {
        self.token
    }
}

impl<T: Send + Sync + 'static> QueueConsumerBuilder<T> {
    pub(super) fn new<F, Fut>(mut consumer: QueueItemTaker<T>, concurrency: usize, handler: F) -> Self
    where
        F: FnOnce(T, QueueHandlerContext) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        let mut retry = HandlerRetryPolicy::default();
        retry.max_attempts = *Arc::make_mut(&mut consumer.config).max_deliveries.get_or_insert(retry.max_attempts);
        QueueConsumerBuilder {
            consumer,
            handler: Arc::new(move |payload, context| handler.clone()(payload, context).boxed()),
            concurrency: u16::try_from(concurrency.max(1)).unwrap_or(u16::MAX),
            timeout: None,
            retry,
            grace_period: DEFAULT_GRACE_PERIOD,
        }
    }

    /// Sets the time limit for one delivery, after which the handler's future is dropped and the delivery counts as
    /// failed. There is no limit by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the backoff after the first failure, which doubles with each further failure up to `max`. The defaults are
    /// one second and five minutes. Each delay is chosen at random between half of the backoff and all of it.
    ///
    /// If the queue's [layout](super::QueueLayout) does not support delays, the consumer holds the item during the
    /// backoff. It takes no new items while it holds 256 more than its concurrency.
    pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
        (self.retry.backoff, self.retry.max_backoff) = (first, max);
        self
    }

    /// Sets how long running handlers may take to finish after a [shutdown](Self::run_until) request. The default is 20
    /// seconds.
    pub fn grace_period(mut self, period: Duration) -> Self {
        self.grace_period = period;
        self
    }

    /// Consumes items, continuing in the client's next session after each expiry.
    ///
    /// # Errors
    /// Fails if the client has ended, if the server rejects a request, or if the queue has items of another layout.
    /// Returns [`Error::Invalid`] if a failed item cannot be delayed or rejected because its ACL
    /// [cannot be copied](super#access-control), and [`Error::Lost`] if the server refuses to watch an item's lock.
    /// The errors of handlers are not returned.
    ///
    /// Unless the client has ended, the consumer first drains as [`run_until`](Self::run_until) does.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the running handlers and returns their items to the queue. Their deliveries count;
    /// [`run_until`](Self::run_until) avoids that.
    pub async fn run(self) -> Result<!, Error> {
        self.run_until(pending::<()>()).await?;
        // Without a shutdown signal, `run_until` returns only errors.
        pending().await
    }

    /// Like [`run`](Self::run), but drains the consumer and returns when `shutdown` resolves.
    ///
    /// The consumer takes no more items and releases the prefetched ones. Running handlers get the [grace
    /// period](Self::grace_period) to finish. They are then cancelled, and their deliveries do not count unless the
    /// item [cannot be recreated](super#access-control). If no server responds, this returns at most four seconds
    /// after the grace period.
    pub async fn run_until(self, shutdown: impl Future + Send + 'static) -> Result<(), Error> {
        let QueueConsumerBuilder { consumer, handler, concurrency, timeout, retry, grace_period } = self;
        let (failure, mut failed) = watch::channel(None);
        let shutdown = RecipeShutdownSignal::from_future(async move {
            tokio::select! {
                _ = shutdown => {}
                Ok(()) = failed.changed() => {}
            }
        });
        let (cancel, cancelled) = oneshot::channel::<!>();
        let runner = Arc::new(SharedQueueConsumerState {
            handler,
            timeout,
            retry,
            slots: Arc::new(Semaphore::new(concurrency.into())),
            concurrency,
            shutdown: shutdown.clone(),
            cancelled: RecipeShutdownSignal::from_future(cancelled.map(drop)),
            failure: failure.clone(),
        });
        let work = Arc::clone(&runner).consume(QueueItemPrefetcher::new(consumer)).boxed();
        run_and_drain(&mut RunningQueueConsumer { work, runner, cancel: Some(cancel) }, &shutdown, grace_period)
            .await?;
        failure.send_replace(None).map_or(Ok(()), Err)
    }
}

impl<T> fmt::Debug for QueueConsumerBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueConsumerBuilder")
            .field("path", &self.consumer.config.root)
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

struct RunningQueueConsumer<T> {
    work: BoxFuture<'static, Result<(), Error>>,
    runner: Arc<SharedQueueConsumerState<T>>,
    /// Dropping this sender cancels the handlers.
    cancel: Option<oneshot::Sender<!>>,
}

impl<T> DrainableJobConsumer for RunningQueueConsumer<T> {
    fn run(&mut self) -> impl Future<Output = Result<(), Error>> + Send {
        &mut self.work
    }

    // Nothing to do: `SharedQueueConsumerState` has the shutdown signal too, and stops taking items when it fires.
    fn stop_taking(&mut self) {}

    // Also true while `take` holds a slot and waits for an item. The shutdown signal ends that wait.
    fn has_started_jobs(&self) -> bool {
        self.runner.slots.available_permits() < self.runner.concurrency.into()
    }

    fn cancel_running(&mut self) {
        self.cancel = None;
    }
}

/// The settings and signals that the tasks of one consumer share.
struct SharedQueueConsumerState<T> {
    handler: QueueItemHandlerFn<T>,
    timeout: Option<Duration>,
    retry: HandlerRetryPolicy,
    slots: Arc<Semaphore>,
    concurrency: u16,
    shutdown: RecipeShutdownSignal,
    /// Triggered at the end of the grace period.
    cancelled: RecipeShutdownSignal,
    /// The error that the consumer ends with. Setting it triggers `shutdown`.
    failure: watch::Sender<Option<Error>>,
}

impl<T: Send + Sync + 'static> SharedQueueConsumerState<T> {
    /// Takes and processes items until shutdown, and then waits until every item is settled.
    async fn consume(self: Arc<Self>, mut prefetcher: QueueItemPrefetcher<T>) -> Result<(), Error> {
        let mut tasks: JoinSet<Result<(), Error>> = JoinSet::new();
        loop {
            let mut next = pin!(self.take(&mut prefetcher));
            let taken = loop {
                let has_room = tasks.len() < usize::from(self.concurrency) + MAX_ITEMS_IN_BACKOFF;
                tokio::select! {
                    biased;
                    // A task is aborted only when its runtime shuts down.
                    Some(settled) = tasks.join_next() => settled.unwrap_or(Ok(())).or_else(|error| self.drain(error))?,
                    taken = &mut next, if has_room => break taken.or_else(|error| self.drain(error).map(|()| None))?,
                }
            };
            let Some((delivery, slot)) = taken else { break };
            let span = debug_span!("queue.consume", item = delivery.item(), attempt = delivery.attempt());
            tasks.spawn(Arc::clone(&self).process(delivery, slot).map(ignore_loss).instrument(span));
        }
        let released = prefetcher.release();
        while let Some(settled) = tasks.join_next().await {
            settled.unwrap_or(Ok(())).or_else(|error| self.drain(error))?;
        }
        released.await;
        Ok(())
    }

    /// Starts a shutdown that ends with `error`, or with an earlier one. Failing at once would abort the running
    /// handlers, and use up a delivery of each of their items.
    ///
    /// Returns `error` instead if the client has ended, because no item can be settled then.
    fn drain(&self, error: Error) -> Result<(), Error> {
        if error.is_session_over() {
            return Err(error);
        }
        if self.failure.borrow().is_none() {
            warn!(%error, "queue consumer failed; waiting for its running handlers");
            self.failure.send_replace(Some(error));
        }
        Ok(())
    }

    /// Waits for a free slot and an item. Returns `None` after a shutdown request.
    async fn take(
        &self,
        prefetcher: &mut QueueItemPrefetcher<T>,
    ) -> Result<Option<(QueueDelivery<T>, OwnedSemaphorePermit)>, Error> {
        let Some(mut slot) = self.acquire_slots(1).await else { return Ok(None) };
        let mut has_waited = false;
        while let Some(delivery) = prefetcher.next_until(&self.shutdown).await? {
            if delivery.attempt() < self.retry.max_attempts.max(2) {
                drop(slot.split(slot.num_permits() - 1));
                return Ok(Some((delivery, slot)));
            }
            // The earlier deliveries may have crashed their consumers. Run the last one alone, so that another crash
            // does not use up the last delivery of an unrelated item.
            let missing = u32::from(self.concurrency) - slot.num_permits() as u32;
            if let Ok(others) = Arc::clone(&self.slots).try_acquire_many_owned(missing) {
                slot.merge(others);
                return Ok(Some((delivery, slot)));
            }
            if has_waited {
                return Ok(Some((delivery, slot)));
            }
            // Prefetched or urgent items would otherwise start first after the wait, and this item would never get to
            // run alone.
            prefetcher.restart_at(path::name(delivery.item()));
            // Do not hold the item while the other handlers finish, because one of them may crash.
            let kept = delivery.hand_back_or_keep().await.or_else(|error| ignore_loss(Err(error)).map(|()| None))?;
            let others = tokio::time::timeout(ISOLATION_TIMEOUT, self.acquire_slots(self.concurrency - 1)).await;
            if let Ok(Some(others)) = others {
                slot.merge(others);
            }
            // The delivery could not be undone. Run it, or the item becomes a dead letter without its last attempt.
            if let Some(mut delivery) = kept {
                // The connection may have dropped during the wait.
                match self.shutdown.run_until_requested(delivery.regain()).await {
                    None | Some(Ok(true)) => return Ok(Some((delivery, slot))),
                    Some(lost) => ignore_loss(lost.map(drop))?,
                }
            }
            has_waited = true;
        }
        Ok(None)
    }

    async fn acquire_slots(&self, count: u16) -> Option<OwnedSemaphorePermit> {
        self.shutdown.run_until_requested(Arc::clone(&self.slots).acquire_many_owned(count.into())).await?.ok()
    }

    /// Runs the handler for one delivery, and then acknowledges, retries, rejects or hands back the item.
    async fn process(self: Arc<Self>, mut delivery: QueueDelivery<T>, slot: OwnedSemaphorePermit) -> Result<(), Error> {
        let payloads = delivery.take_payloads();
        if self.shutdown.is_requested() {
            return delivery.hand_back().await;
        }
        let attempt = delivery.attempt();
        let context = QueueHandlerContext { item: delivery.item().to_owned(), attempt, token: delivery.token() };
        // Resolves to whether all payloads were handled.
        let call = async {
            for payload in payloads {
                // The `select!` below cannot observe a loss between two calls that never yield.
                if delivery.lost().loss().is_some() {
                    return Ok(false);
                }
                (self.handler)(payload, context.clone()).await?;
            }
            Ok(true)
        };
        let outcome = tokio::select! {
            biased;
            // Check for the loss first, so that the handler does not resume while another consumer may have the item.
            _ = delivery.lost() => None,
            outcome = run_attempt(self.timeout, call) => Some(outcome),
            // A busy handler can use up Tokio's cooperative scheduling budget at every poll. Without `unconstrained`,
            // this branch would then stay pending even after the cancellation.
            () = unconstrained(self.cancelled.requested()) => None,
        };
        let error = match outcome {
            None | Some(Ok(false)) => {
                if let Err(error) = delivery.check_watch() {
                    self.drain(error)?;
                }
                return delivery.hand_back().await;
            }
            Some(Ok(true)) => return delivery.ack().await,
            Some(Err(error)) => error,
        };
        let Some(delay) = self.retry.next_delay(attempt, &error) else { return delivery.reject(error.message()).await };
        debug!(error = error.message(), ?delay, "queue item will be retried");
        if delivery.supports_delays() {
            return delivery.nack_after(delay).await;
        }
        drop(slot);
        // Keep the item locked for `delay`, but stop early if the session ends. The lock is gone then, and this task
        // would still count towards `MAX_ITEMS_IN_BACKOFF`.
        let mut session = delivery.client().states();
        self.shutdown.run_until_requested(tokio::time::timeout(delay, session.ended())).await;
        delivery.nack().await
    }
}

/// Ignores the errors after which an item is either settled or delivered again. If the client has ended, the next take
/// reports that.
fn ignore_loss(settled: Result<(), Error>) -> Result<(), Error> {
    match settled {
        Err(
            error @ (Error::Lost { .. } | Error::SessionExpired | Error::Indeterminate { .. } | Error::Timeout { .. }),
        ) => {
            debug!(%error, "queue item may be delivered again");
            Ok(())
        }
        // The item is released. A later take delivers it again, moves it to the dead letters without the error message,
        // or skips it as too large.
        Err(Error::Client(error)) if error.code() == Some(ErrorCode::BadArguments) => {
            warn!(
                %error,
                "queue item too large to requeue or to move to the dead letters; it stays in the queue. Use smaller \
                 items, or raise the request size limit"
            );
            Ok(())
        }
        settled => settled,
    }
}
