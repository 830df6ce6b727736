//! Signal handling, shared by the server and the tools.

use std::time::Duration;
use std::{future, io};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

/// Signals within this interval count as one, because `timeout(1)` signals both the process and its process group.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(200);

/// Receives and counts SIGINT and SIGTERM. The default value has no handlers and never receives a signal.
#[derive(Default)]
pub(crate) struct SignalReceiver {
    handlers: Option<[Signal; 2]>,
    hangup: Option<Signal>,
    count: u32,
    last_counted: Option<Instant>,
}

impl SignalReceiver {
    /// Installs the handlers. From then on, these signals no longer terminate the process.
    pub(crate) fn install() -> io::Result<Self> {
        let handlers = [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?];
        Ok(Self { handlers: Some(handlers), ..Self::default() })
    }

    /// Also receives SIGHUP, but only until a signal has been counted, because a closing terminal can send it twice.
    ///
    /// Does nothing if SIGHUP is ignored, as under `nohup`, or if Linux's `/proc` is not available to rule that out.
    #[expect(clippy::disallowed_methods, reason = "reads from procfs")]
    pub(crate) fn with_hangup(mut self) -> Self {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        // SIGHUP is the lowest bit of the mask.
        if ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 0) {
            self.hangup = signal(SignalKind::hangup()).ok();
        }
        self
    }

    /// Waits for the next signal, without counting it. Cancel safe.
    pub(crate) async fn recv(&mut self) -> SignalKind {
        let Some([interrupt, terminate]) = &mut self.handlers else { return future::pending().await };
        let hangup = if self.count == 0 { self.hangup.as_mut() } else { None };
        tokio::select! {
            Some(()) = interrupt.recv() => SignalKind::interrupt(),
            Some(()) = terminate.recv() => SignalKind::terminate(),
            Some(()) = async move { hangup?.recv().await } => SignalKind::hangup(),
            else => future::pending().await,
        }
    }

    /// Waits until `count` signals have been counted in total. Cancel safe.
    ///
    /// Signals within `SIGNAL_DEBOUNCE` count as one.
    pub(crate) async fn wait_for_count(&mut self, count: u32) {
        while self.count < count {
            self.recv().await;
            self.record_signal(Instant::now());
        }
    }

    fn record_signal(&mut self, now: Instant) {
        if self.last_counted.is_none_or(|last| now >= last + SIGNAL_DEBOUNCE) {
            self.count += 1;
            self.last_counted = Some(now);
        }
    }

    /// Returns the number of signals that [`Self::wait_for_count`] has counted.
    pub(crate) fn count(&self) -> u32 {
        self.count
    }
}

/// Discards SIGHUP, which a dropped SSH connection sends, for the rest of the process's life. Child processes then
/// start with the signal's default action, even under `nohup`.
pub(crate) fn ignore_hangups() {
    // The handler stays installed after its receiver is dropped. If it cannot be installed, nothing changes.
    drop(signal(SignalKind::hangup()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debounce_interval_starts_at_the_last_counted_signal() {
        let (mut signals, began) = (SignalReceiver::default(), Instant::now());
        for (after_ms, count) in [(0, 1), (0, 1), (199, 1), (200, 2), (399, 2), (400, 3)] {
            signals.record_signal(began + Duration::from_millis(after_ms));
            assert_eq!(signals.count(), count, "after {after_ms} ms");
        }
    }
}
