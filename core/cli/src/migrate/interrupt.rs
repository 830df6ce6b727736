//! Handles SIGINT and SIGTERM during `--apply`, so that an interrupted step can print its rollback commands.

use std::time::Duration;

use tokio::signal::unix::SignalKind;

use super::exit_code;
use crate::signals::SignalReceiver;

/// How long to wait for a signal after a failure. Ctrl-C also kills the running shell command, and that failure may be
/// noticed before the signal.
const SIGNAL_GRACE_PERIOD: Duration = Duration::from_millis(200);

/// The signal that interrupted the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InterruptingSignal {
    #[error("interrupted")]
    Interrupt,
    #[error("terminated (SIGTERM)")]
    Terminate,
}

impl InterruptingSignal {
    /// Returns the exit code that shells use for a process killed by this signal.
    pub(super) fn exit_code(self) -> u8 {
        match self {
            InterruptingSignal::Interrupt => exit_code::INTERRUPTED,
            InterruptingSignal::Terminate => exit_code::TERMINATED,
        }
    }
}

/// The reason why an interruptible operation did not succeed.
pub(super) enum MigrateCommandStepError<E> {
    Signal(InterruptingSignal),
    Failed(E),
}

/// Listeners for SIGINT and SIGTERM. Once they have been created, these signals no longer terminate the process.
pub(super) struct InterruptListener(SignalReceiver);

impl InterruptListener {
    /// Installs the signal handlers. If that fails, the signals terminate the process as usual.
    pub(super) fn listen() -> Self {
        Self(SignalReceiver::install().unwrap_or_default())
    }

    /// Runs `work`, and cancels it if a signal arrives first. Commands and blocking tasks that `work` started keep
    /// running.
    pub(super) async fn run_until_interrupted<T, E>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, MigrateCommandStepError<E>> {
        let failed = tokio::select! {
            biased;
            signal = self.next() => return Err(MigrateCommandStepError::Signal(signal)),
            done = work => match done {
                Ok(done) => return Ok(done),
                Err(failed) => failed,
            },
        };
        let late = tokio::time::timeout(SIGNAL_GRACE_PERIOD, self.next()).await;
        Err(late.map_or(MigrateCommandStepError::Failed(failed), MigrateCommandStepError::Signal))
    }

    async fn next(&mut self) -> InterruptingSignal {
        if self.0.recv().await == SignalKind::interrupt() {
            InterruptingSignal::Interrupt
        } else {
            InterruptingSignal::Terminate
        }
    }
}
