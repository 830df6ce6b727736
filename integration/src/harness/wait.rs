//! Polling with a deadline.

use std::convert::Infallible;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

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
    for_value(timeout, || Ok::<_, Infallible>(condition().then_some(()))) == Ok(Some(()))
}
