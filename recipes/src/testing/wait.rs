//! Helpers that wait for events and conditions instead of sleeping for a fixed time.

use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{Result, WAIT_TIMEOUT};

/// The interval between two checks of [`eventually`].
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Awaits `event` for at most [`WAIT_TIMEOUT`].
///
/// # Errors
/// Fails with a message that includes `description` if the timeout elapses.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// # let work = async { 42 };
/// use menagerie_recipes::testing::soon;
/// assert_eq!(soon("the answer", work).await?, 42);
/// # Ok(())
/// # }
/// ```
pub async fn soon<T>(description: &str, event: impl Future<Output = T>) -> Result<T> {
    timeout(WAIT_TIMEOUT, event).await.map_err(|_| format!("timed out waiting for: {description}").into())
}

/// Calls `probe` repeatedly until its result satisfies `predicate`, and returns that result.
///
/// # Errors
/// Returns any error from `probe` immediately. After [`WAIT_TIMEOUT`], fails with a message that includes `description`
/// and the last result. The timeout is checked only between calls, so it does not interrupt a `probe` that hangs.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::{TestService, eventually};
/// let service = TestService::server().await?;
/// eventually("no contenders", || service.children("/lock"), Vec::is_empty).await?;
/// # Ok(())
/// # }
/// ```
pub async fn eventually<T: Debug, F: Future<Output = Result<T>>>(
    description: &str,
    mut probe: impl FnMut() -> F,
    mut predicate: impl FnMut(&T) -> bool,
) -> Result<T> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let value = probe().await?;
        if predicate(&value) {
            return Ok(value);
        }
        if Instant::now() > deadline {
            return Err(format!("{description}: still {value:?}").into());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The state of a future when [`poll_at_most`] dropped it.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// # let work = async || for _ in 0..2 { tokio::task::yield_now().await };
/// use std::time::Duration;
/// use menagerie_recipes::testing::{LimitedPollOutcome, poll_at_most};
/// let mut times = 1;
/// while poll_at_most(work(), times, Duration::MAX).await == LimitedPollOutcome::LimitReached {
///     times += 1; // the future was cancelled at a new await point: check for leaks here
/// }
/// assert_eq!(times, 3);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, PartialEq, Eq)]
pub enum LimitedPollOutcome<T> {
    /// The future completed with this output.
    Ready(T),
    /// The future was polled the requested number of times and was still pending.
    LimitReached,
    /// The timeout elapsed while the future was waiting to be woken.
    Idle,
}

/// Polls `future` at most `times` times, once per wakeup, and then drops it.
///
/// The future is also dropped if it is still pending `idle` after the call. To test cancel safety at every await point,
/// call this function with `times` = 1, 2, 3 and so on.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// use menagerie_recipes::testing::{LimitedPollOutcome, poll_at_most};
/// use std::time::Duration;
/// let yield_twice = || async { for _ in 0..2 { tokio::task::yield_now().await } };
/// assert_eq!(poll_at_most(yield_twice(), 2, Duration::MAX).await, LimitedPollOutcome::LimitReached);
/// assert_eq!(poll_at_most(yield_twice(), 3, Duration::MAX).await, LimitedPollOutcome::Ready(()));
/// # }
/// ```
pub async fn poll_at_most<F: Future>(future: F, times: usize, idle: Duration) -> LimitedPollOutcome<F::Output> {
    if times == 0 {
        return LimitedPollOutcome::LimitReached;
    }
    let mut future = pin!(future);
    let (started, mut polls) = (Instant::now(), 0);
    let limited = poll_fn(|context| {
        // `timeout` polls this closure once more when its timer fires, although `future` was not woken.
        if polls > 0 && started.elapsed() >= idle {
            return Poll::Ready(LimitedPollOutcome::Idle);
        }
        polls += 1;
        match future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(LimitedPollOutcome::Ready(output)),
            Poll::Pending if polls >= times => Poll::Ready(LimitedPollOutcome::LimitReached),
            Poll::Pending => Poll::Pending,
        }
    });
    timeout(idle, limited).await.unwrap_or(LimitedPollOutcome::Idle)
}
