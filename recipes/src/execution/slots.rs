//! The limit on concurrent handlers, which also counts blocking handlers that cannot be stopped.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::coop::unconstrained;
use tracing::{Span, warn};

use super::attempt::panic_error;
use super::error::HandlerError;

/// A semaphore that limits how many task handlers a worker runs at once. Each running handler holds one permit.
#[derive(Debug)]
pub(crate) struct TaskHandlerLimiter {
    permits: Arc<Semaphore>,
    abandoned: watch::Sender<usize>,
}

/// A permit to run one task handler. It occupies one slot of the worker's concurrency limit until it is dropped.
#[derive(Debug)]
pub(crate) struct TaskHandlerPermit {
    _permit: Option<OwnedSemaphorePermit>,
    abandoned: watch::Sender<usize>,
    is_abandoned: AtomicBool,
}

impl TaskHandlerLimiter {
    pub(crate) fn new(concurrency: usize) -> Self {
        let permits = Arc::new(Semaphore::new(concurrency.min(Semaphore::MAX_PERMITS)));
        TaskHandlerLimiter { permits, abandoned: watch::Sender::new(0) }
    }

    /// Returns a future for the next free permit. Permits are granted in the order of the calls, not of first polls.
    pub(crate) fn acquire(&self) -> impl Future<Output = TaskHandlerPermit> + Send + use<> {
        let mut waiting = Box::pin(unconstrained(Arc::clone(&self.permits).acquire_owned()));
        // The first poll joins the semaphore's queue.
        let granted = waiting.as_mut().now_or_never();
        let abandoned = self.abandoned.clone();
        async move {
            let permit = match granted {
                Some(permit) => permit,
                None => waiting.await,
            };
            // The semaphore is never closed, so there always is a permit.
            TaskHandlerPermit { _permit: permit.ok(), abandoned, is_abandoned: AtomicBool::new(false) }
        }
    }

    /// Subscribes to the number of permits whose blocking handler timed out or was cancelled, but has not returned.
    pub(crate) fn abandoned(&self) -> watch::Receiver<usize> {
        self.abandoned.subscribe()
    }
}

impl TaskHandlerPermit {
    /// Runs `handler` on tokio's blocking pool, in the current span.
    ///
    /// # Cancel safety
    /// A thread cannot be stopped. If the future is dropped, the permit counts as abandoned until `handler` returns. A
    /// handler that is still waiting for a thread does not start.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        self,
        handler: impl FnOnce() -> Result<T, HandlerError> + Send + 'static,
    ) -> Result<T, HandlerError> {
        let (slot, span) = (Arc::new(self), Span::current());
        let abandon_on_drop = DropGuard::new(Arc::clone(&slot), |slot| {
            warn!("abandoning a blocking handler; if started, it counts against the concurrency limit until it ends");
            slot.is_abandoned.store(true, Ordering::Relaxed);
            slot.abandoned.send_modify(|count| *count += 1);
        });
        let joined = tokio::task::spawn_blocking(move || {
            // This closure owns `slot`, so the permit is held until `handler` returns.
            if slot.is_abandoned.load(Ordering::Relaxed) {
                return Err(HandlerError::from("the attempt ended before a thread was free"));
            }
            span.in_scope(handler)
        })
        .await;
        drop(DropGuard::dismiss(abandon_on_drop));
        joined.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => Err(panic_error(&*panic)),
            Err(error) => Err(error.into()),
        })
    }
}

impl Drop for TaskHandlerPermit {
    fn drop(&mut self) {
        if *self.is_abandoned.get_mut() {
            self.abandoned.send_modify(|count| *count -= 1);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::sync::mpsc;

    use super::*;

    /// Regression test: a blocking handler that was waiting for a thread of the pool still started after its attempt
    /// had been cancelled, handed back or timed out.
    #[test]
    fn blocking_handler_does_not_start_after_its_attempt_has_ended() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let limiter = TaskHandlerLimiter::new(2);
        let ((release, released), (start, started)) = (mpsc::channel::<()>(), mpsc::channel::<()>());
        runtime.block_on(async {
            let occupy_thread = move || released.recv().map_err(HandlerError::from);
            let mut first = Box::pin(limiter.acquire().await.run_blocking(occupy_thread));
            assert!(first.as_mut().now_or_never().is_none());
            let second = limiter.acquire().await.run_blocking(move || start.send(()).map_err(HandlerError::from));
            // This queues the second handler, and then drops its future.
            assert!(second.now_or_never().is_none());
            release.send(()).unwrap();
            first.await.unwrap();
        });
        assert!(started.recv().is_err(), "the second handler started");
    }
}
