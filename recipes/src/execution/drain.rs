//! Graceful shutdown of a consumer of jobs, within a bounded time even if no server responds.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::common::error::Error;
use crate::common::shutdown::RecipeShutdownSignal;

/// How long running handlers may take to finish by default. It leaves time to hand their jobs back within the 30
/// seconds that Kubernetes allows after `SIGTERM`.
pub(crate) const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(20);

/// How long a shutdown waits for each of its final steps, such as storing job outcomes, in case no server responds.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(4);

/// A consumer of jobs that [`run_and_drain`] can shut down.
pub(crate) trait DrainableJobConsumer {
    /// Processes jobs. After `stop_taking`, returns once every job is finished or handed back. Must be cancel safe.
    fn run(&mut self) -> impl Future<Output = Result<(), Error>> + Send;

    /// Stops taking jobs, and marks the jobs that have not started to be handed back.
    fn stop_taking(&mut self);

    /// Returns `true` if a handler is running or its outcome is not stored yet.
    fn has_started_jobs(&self) -> bool;

    /// Cancels the running handlers, and marks their jobs to be handed back.
    fn cancel_running(&mut self);
}

/// Runs `consumer` until `shutdown` is requested, then gives its running handlers `grace_period` to finish and cancels
/// the rest. The grace period starts at the request, even if that was before this call. Returns at most
/// [`FLUSH_TIMEOUT`] after the grace period, or after this call if that is later.
pub(crate) async fn run_and_drain(
    consumer: &mut impl DrainableJobConsumer,
    shutdown: &RecipeShutdownSignal,
    grace_period: Duration,
) -> Result<(), Error> {
    let requested_at = tokio::select! {
        biased;
        at = shutdown.requested_at() => at,
        end = consumer.run() => return end,
    };
    consumer.stop_taking();
    if consumer.has_started_jobs() {
        if let Ok(end) = timeout(grace_period.saturating_sub(requested_at.elapsed()), consumer.run()).await {
            return end;
        }
        warn!(?grace_period, "grace period elapsed; cancelling the running handlers");
        consumer.cancel_running();
    }
    timeout(FLUSH_TIMEOUT, consumer.run()).await.unwrap_or_else(|_| {
        warn!("shutdown timed out before all job outcomes were stored; jobs without a stored outcome may run again");
        Ok(())
    })
}

/// Awaits `cleanup`, but for at most [`FLUSH_TIMEOUT`] once shutdown is requested. Returns `None` on a timeout.
pub(crate) async fn flush<T>(shutdown: &RecipeShutdownSignal, cleanup: impl Future<Output = T>) -> Option<T> {
    let deadline = async {
        shutdown.requested().await;
        sleep(FLUSH_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        done = cleanup => Some(done),
        () = deadline => None,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// A consumer that can never store the outcome of its job.
    struct NeverDrainingJobConsumer;

    impl DrainableJobConsumer for NeverDrainingJobConsumer {
        fn run(&mut self) -> impl Future<Output = Result<(), Error>> + Send {
            std::future::pending()
        }

        fn stop_taking(&mut self) {}

        fn has_started_jobs(&self) -> bool {
            true
        }

        fn cancel_running(&mut self) {}
    }

    /// Regression test: a worker that regained its registration during a shutdown got a whole new grace period.
    #[tokio::test(start_paused = true)]
    async fn resumed_drain_does_not_restart_the_grace_period() {
        let shutdown = RecipeShutdownSignal::from_future(async {});
        let drain = async || run_and_drain(&mut NeverDrainingJobConsumer, &shutdown, DEFAULT_GRACE_PERIOD).await;
        assert!(timeout(DEFAULT_GRACE_PERIOD / 2, drain()).await.is_err());
        assert_matches!(timeout(DEFAULT_GRACE_PERIOD, drain()).await, Ok(Ok(())));
    }
}
