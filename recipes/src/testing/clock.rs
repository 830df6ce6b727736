//! A manually advanced clock for tests.

use std::sync::mpsc;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use super::Result;

/// A guard that stops the Tokio clock until the test advances it. Dropping it resumes normal time.
///
/// The clock controls client-side timers: a holder's deadline
/// ([`HeldResource::valid_until`](crate::HeldResource::valid_until)), acquisition timeouts, the client's pings, and
/// every `tokio::time::sleep` in the program under test. That applies to the clients of a
/// [`TestService`](super::TestService), and to any other client that is built with `dedicated_thread(false)`.
///
/// It does not control servers. They time sessions, TTLs and containers by the system clock, even when they are
/// embedded in the test process. To end a session, use [`TestService::expire`](super::TestService::expire).
///
/// Unlike plain `tokio::time::pause`, this clock never advances on its own. Tokio's paused clock jumps to the next
/// timer whenever all tasks are idle, including while they wait for a server, so timeouts would fire before any reply
/// arrived.
///
/// [`WAIT_TIMEOUT`](super::WAIT_TIMEOUT) also uses this clock, so [`soon`](super::soon) and
/// [`eventually`](super::eventually) do not time out, and `eventually` does not probe again, until the test advances
/// the clock. Do not advance the clock while a request is in flight, or the client may consider the server dead.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::{PausedClockGuard, TestService};
/// use menagerie_recipes::{Lock, GuardLossReason, GuardLossPolicy};
/// # use std::time::Duration;
///
/// let service = TestService::server().await?;
/// let (client, proxy) = service.client_with_proxy().await?;
/// let guard = Lock::acquire("/lock").on(&client).loss_policy(GuardLossPolicy::Expired).await?;
///
/// proxy.partition().await;
/// let clock = PausedClockGuard::stop()?;
/// clock.advance(Duration::from_secs(60)).await;
/// assert_eq!(guard.lost().await, GuardLossReason::DeadlinePassed);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "the clock resumes when this is dropped"]
pub struct PausedClockGuard {
    /// Keeps a blocking task alive until it is dropped. Tokio does not auto-advance while a blocking task runs.
    _keep_paused: mpsc::Sender<()>,
}

impl PausedClockGuard {
    /// Stops the clock of the current runtime.
    ///
    /// # Errors
    /// Fails on a multi-threaded runtime, because Tokio can pause only a `current_thread` runtime.
    ///
    /// # Panics
    /// Panics if called outside a runtime, or if the clock is already stopped.
    pub fn stop() -> Result<Self> {
        if Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread {
            return Err(
                "stopping the clock requires a current_thread runtime; use #[tokio::test] without a flavor".into()
            );
        }
        let (keep_paused, released) = mpsc::channel::<()>();
        drop(tokio::task::spawn_blocking(move || released.recv().is_ok()));
        tokio::time::pause();
        Ok(PausedClockGuard { _keep_paused: keep_paused })
    }

    /// Advances the clock by `time`.
    ///
    /// Does not wait for the tasks whose timers become due, so await their effects before asserting on them.
    pub async fn advance(&self, time: Duration) {
        tokio::time::advance(time).await;
    }
}

impl Drop for PausedClockGuard {
    fn drop(&mut self) {
        // If the runtime is shutting down, there is no clock to resume.
        if Handle::try_current().is_ok() {
            tokio::time::resume();
        }
    }
}
