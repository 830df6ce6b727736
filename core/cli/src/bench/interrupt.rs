//! Counts SIGINT and SIGTERM. The first signal ends the benchmark early and cleans up; the second skips the cleanup.

use super::BenchError;
use crate::signals::SignalReceiver;

/// A counter of SIGINT and SIGTERM. Once it has been created, these signals no longer terminate the process.
///
/// On Linux, SIGHUP also counts as the first signal, except under `nohup`.
pub struct ShutdownSignalCounter(SignalReceiver);

impl ShutdownSignalCounter {
    /// Installs the signal handlers. If that fails, the signals terminate the process as usual.
    pub fn listen() -> Self {
        Self(SignalReceiver::install().map_or_default(SignalReceiver::with_hangup))
    }

    /// Returns whether a signal has been counted. Signals are counted only while `wait_for_count` or
    /// `run_until_interrupted` is being polled.
    pub fn is_interrupted(&self) -> bool {
        self.0.count() > 0
    }

    /// Waits until `times` signals have been received in total. Cancel safe.
    pub(super) async fn wait_for_count(&mut self, times: u32) {
        self.0.wait_for_count(times).await;
    }

    /// Runs `work`, and cancels it if a signal has arrived or arrives before it completes.
    pub async fn run_until_interrupted<T>(
        &mut self,
        work: impl Future<Output = Result<T, BenchError>>,
    ) -> Result<T, BenchError> {
        tokio::select! {
            biased;
            () = self.wait_for_count(1) => Err(BenchError::Interrupted),
            done = work => done,
        }
    }
}
