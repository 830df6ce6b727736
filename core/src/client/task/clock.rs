//! Accounting for the time during which the machine is suspended (asleep).
//!
//! The monotonic clock stops while the machine is suspended, but the servers keep counting down the session timeout.
//! Session deadlines must therefore be moved earlier by the time spent suspended.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Measures how long the machine has been suspended since the clock was created. Clones report the same value.
#[derive(Clone)]
pub(crate) struct SystemSuspendTimeMeter(Arc<dyn Fn() -> Duration + Send + Sync>);

/// A monotonic instant that [`SystemSuspendTimeMeter::instant`] can correct for any later suspension of the machine.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SleepAwareInstant {
    pub(crate) instant: Instant,
    /// The total time that the machine had been suspended when `instant` was recorded.
    pub(crate) slept: Duration,
}

impl SystemSuspendTimeMeter {
    /// Returns the operating system's suspend clock. It always reads zero on platforms that do not report suspend time.
    pub(crate) fn system() -> Self {
        SystemSuspendTimeMeter(Arc::new(sleep::since_now()))
    }

    pub(crate) fn slept(&self) -> Duration {
        (self.0)()
    }

    /// Returns the recorded instant, moved earlier by the time spent suspended since it was recorded. Returns `None` if
    /// `Instant` cannot represent the result.
    pub(crate) fn instant(&self, moment: SleepAwareInstant) -> Option<Instant> {
        moment.instant.checked_sub(self.slept().saturating_sub(moment.slept))
    }
}

impl fmt::Debug for SystemSuspendTimeMeter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SystemSuspendTimeMeter").field("slept", &self.slept()).finish()
    }
}

#[cfg(any(target_os = "linux", target_os = "android"))]
mod sleep {
    use std::time::Duration;

    use rustix::time::{ClockId, clock_gettime};

    /// Returns a function that measures suspend time from now on. The two clocks are read in opposite order here and in
    /// the closure, so the delay between the reads never counts as suspend time.
    pub(crate) fn since_now() -> impl Fn() -> Duration {
        let awake = read(ClockId::Monotonic);
        let before = read(ClockId::Boottime).saturating_sub(awake);
        move || {
            let all = read(ClockId::Boottime);
            all.saturating_sub(read(ClockId::Monotonic)).saturating_sub(before)
        }
    }

    fn read(clock: ClockId) -> Duration {
        let time = clock_gettime(clock);
        Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
mod sleep {
    use std::time::Duration;

    pub(crate) fn since_now() -> impl Fn() -> Duration {
        || Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;
    use std::io;
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::Instant;

    use super::*;
    use crate::client::{Client, ClientBuilder};

    /// A `ConnectResponse` frame: length, protocol version, 30 min timeout, session ID and 16-byte password. The
    /// read-only flag is appended separately.
    const CONNECT_RESPONSE: [u32; 10] = [37, 0, 1_800_000, 0, 7, 16, 0, 0, 0, 0];

    /// Accepts the next connection and grants it a session.
    async fn grant(listener: &TcpListener) -> io::Result<TcpStream> {
        let (mut stream, _) = listener.accept().await?;
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        let granted = CONNECT_RESPONSE.iter().flat_map(|word| word.to_be_bytes()).chain([0]);
        stream.write_all(&granted.collect::<Vec<_>>()).await?;
        Ok(stream)
    }

    /// Regression test: after an hour of system sleep, a lock holder considered its lock valid for the rest of the
    /// session timeout.
    #[tokio::test]
    async fn promise_09_time_asleep_counts_against_the_session() -> Result<(), Box<dyn Error>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let hours = Arc::new(AtomicU64::new(0));
        let asleep = Arc::clone(&hours);
        let clock = SystemSuspendTimeMeter(Arc::new(move || Duration::from_hours(asleep.load(Ordering::Relaxed))));
        let builder = ClientBuilder { clock, ..Client::builder().hosts(listener.local_addr()?.to_string()) };
        let (client, connection) = tokio::join!(builder.connect(), grant(&listener));
        let (client, _connection) = (client?, connection?);
        let is_valid = || client.valid_until().is_some_and(|until| Instant::now() < Instant::from(until));
        assert!(is_valid());
        hours.store(1, Ordering::Relaxed);
        assert!(!is_valid());
        // The next call wakes the session task, which sees an hour without server traffic and reconnects.
        let _call = client.exists("/");
        let _connection = tokio::time::timeout(Duration::from_mins(2), grant(&listener)).await??;
        Ok(())
    }

    #[test]
    fn clock_reads_zero_without_sleep() {
        let clock = SystemSuspendTimeMeter::system();
        for _ in 0..10_000 {
            assert_eq!(clock.slept(), Duration::ZERO);
        }
    }
}
