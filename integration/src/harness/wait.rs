//! Polling with a deadline.

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::TestResult;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The interval of [`for_match`], whose polls may start a process or render a page.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Calls `poll` until it returns a value or an error. Returns `Ok(None)` after `timeout`.
pub fn for_value<T, E>(timeout: Duration, mut poll: impl FnMut() -> Result<Option<T>, E>) -> Result<Option<T>, E> {
    let deadline = Instant::now() + timeout;
    loop {
        let value = poll()?;
        if value.is_some() || Instant::now() > deadline {
            return Ok(value);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Blocks until `condition` holds. Returns false after `timeout`.
#[must_use]
pub fn until(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    for_value(timeout, || Ok::<_, !>(condition().then_some(()))) == Ok(Some(()))
}

/// Waits until `condition` holds, without blocking the thread. Returns false after `timeout`.
pub async fn until_async(timeout: Duration, condition: impl AsyncFn() -> TestResult<bool>) -> TestResult<bool> {
    let poll = async {
        while !condition().await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    };
    tokio::time::timeout(timeout, poll).await.unwrap_or(Ok(false))
}

/// Calls `fetch` until its result satisfies `is_wanted`. After `timeout`, fails with the last result.
pub fn for_match<T: Display>(
    timeout: Duration,
    mut fetch: impl FnMut() -> TestResult<T>,
    is_wanted: impl Fn(&T) -> bool,
) -> TestResult<T> {
    let deadline = Instant::now() + timeout;
    loop {
        match fetch()? {
            result if is_wanted(&result) => return Ok(result),
            last if Instant::now() > deadline => return Err(format!("timed out; the last result was {last}").into()),
            _ => std::thread::sleep(SLOW_POLL_INTERVAL),
        }
    }
}
