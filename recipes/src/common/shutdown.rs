//! A cloneable signal for graceful shutdown.

use std::fmt;
use std::future::pending;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::time::Instant;

/// A shutdown signal shared by all its clones. Once triggered, it stays triggered.
#[derive(Clone)]
pub(crate) struct RecipeShutdownSignal(Shared<BoxFuture<'static, Instant>>);

impl RecipeShutdownSignal {
    /// Creates a signal that is triggered when `trigger` resolves.
    pub(crate) fn from_future(trigger: impl Future<Output = ()> + Send + 'static) -> Self {
        RecipeShutdownSignal(trigger.map(|()| Instant::now()).boxed().shared())
    }

    pub(crate) fn never() -> Self {
        RecipeShutdownSignal::from_future(pending())
    }

    /// Returns a future that resolves when shutdown is requested.
    pub(crate) fn requested(&self) -> impl Future<Output = ()> + Send + use<> {
        self.requested_at().map(drop)
    }

    /// Like [`RecipeShutdownSignal::requested`], but resolves to the time at which a clone first saw the request.
    pub(crate) fn requested_at(&self) -> impl Future<Output = Instant> + Send + use<> {
        self.0.clone()
    }

    /// Runs `work` to completion, or cancels it and returns `None` if shutdown is requested first.
    pub(crate) async fn run_until_requested<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.requested() => None,
            done = work => Some(done),
        }
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.requested().now_or_never().is_some()
    }
}

impl fmt::Debug for RecipeShutdownSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecipeShutdownSignal").finish_non_exhaustive()
    }
}
