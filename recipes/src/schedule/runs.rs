//! The active runs of a leader.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use jiff::Timestamp;
use tokio::sync::watch;

use crate::common::shutdown::RecipeShutdownSignal;
use crate::execution::error::HandlerError;

/// The tick of a run that has ended, and the handler's result, or `None` if the run was stopped.
pub(super) type EndedScheduleRun = (Timestamp, Option<Result<(), HandlerError>>);

/// The handlers that are running. They make progress only while an async method of this type is awaited.
pub(super) struct ActiveScheduleRuns<'a> {
    active: FuturesUnordered<BoxFuture<'a, EndedScheduleRun>>,
    ended: Vec<EndedScheduleRun>,
    /// Each send stops the runs that were started before it.
    stop: watch::Sender<()>,
    grace: Duration,
}

impl<'a> ActiveScheduleRuns<'a> {
    pub(super) fn new(grace: Duration) -> Self {
        ActiveScheduleRuns { active: FuturesUnordered::new(), ended: Vec::new(), stop: watch::Sender::new(()), grace }
    }

    pub(super) fn count(&self) -> usize {
        self.active.len()
    }

    pub(super) fn take_ended(&mut self) -> Vec<EndedScheduleRun> {
        std::mem::take(&mut self.ended)
    }

    /// Returns a signal that the next call of `stop_all` triggers.
    pub(super) fn stop_signal(&self) -> RecipeShutdownSignal {
        let mut stop = self.stop.subscribe();
        RecipeShutdownSignal::from_future(async move { stop.changed().await.unwrap_or(()) })
    }

    pub(super) fn start(&mut self, scheduled: Timestamp, mut work: BoxFuture<'a, Result<(), HandlerError>>) {
        let (stop, grace) = (self.stop_signal(), self.grace);
        self.active.push(Box::pin(async move {
            let result = stop.run_until_requested(&mut work).await;
            if result.is_none() && !grace.is_zero() {
                drop(tokio::time::timeout(grace, work).await);
            }
            (scheduled, result)
        }));
    }

    /// Awaits `step`, and runs the handlers meanwhile.
    pub(super) async fn during<T>(&mut self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        loop {
            tokio::select! {
                biased;
                output = &mut step => return output,
                Some(ended) = self.active.next() => self.ended.push(ended),
            }
        }
    }

    /// Waits until there is an ended run to take, or until `event` resolves.
    pub(super) async fn wait_for_end_or(&mut self, event: impl Future<Output = ()>) {
        if self.ended.is_empty() {
            tokio::select! {
                biased;
                Some(ended) = self.active.next() => self.ended.push(ended),
                () = event => {}
            }
        }
    }

    /// Stops all runs, and waits until they have returned or their grace period is over.
    pub(super) async fn stop_all(&mut self) {
        self.stop.send_replace(());
        self.wait_for_all().await;
    }

    /// Waits until all runs have ended. Cancel safe.
    pub(super) async fn wait_for_all(&mut self) {
        while let Some(ended) = self.active.next().await {
            self.ended.push(ended);
        }
    }
}
