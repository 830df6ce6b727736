//! Connects Menagerie's client in tests, and retries its calls.

use std::time::Duration;

use menagerie_core::client::{Client, ClientBuilder, Error};
use menagerie_core::wire::ErrorCode;

use crate::LONG_SESSION;

/// The pause between two attempts of [`retry_while`].
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Returns a builder for a client of `hosts` whose session timeout is long enough to survive server restarts.
pub fn builder(hosts: impl AsRef<str>) -> ClientBuilder {
    Client::builder().hosts(hosts).session_timeout(LONG_SESSION)
}

/// Connects a client with the settings of [`builder`].
pub async fn connect(hosts: impl AsRef<str>) -> Result<Client, Error> {
    builder(hosts).connect().await
}

/// Repeats `call` for as long as it fails with an error that satisfies `is_transient`.
pub async fn retry_while<T, F>(is_transient: fn(&Error) -> bool, mut call: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    loop {
        match call().await {
            Err(error) if is_transient(&error) => tokio::time::sleep(RETRY_INTERVAL).await,
            outcome => return outcome,
        }
    }
}

/// Returns the error code with which the server rejected a call, if it did.
pub fn error_code<T>(outcome: Result<T, Error>) -> Option<ErrorCode> {
    outcome.err()?.code()
}
