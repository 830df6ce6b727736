//! Shared setup for the short examples. Uses the servers in `MENAGERIE_CONNECT` if it is set, and otherwise starts an
//! embedded server.

use std::error::Error;
use std::time::Duration;

use menagerie_core::client::CONNECT_VARIABLE;
use menagerie_core::embedded::Server;

/// The result of an example. An error or a failed check is printed and causes a nonzero exit code.
pub(crate) type ExampleResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// Time limit for one example, far longer than it needs. Without it, a task that waits for a failed task would hang
/// forever.
const EXAMPLE_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs `example` with the connect string of the servers.
pub(crate) async fn with_service(example: impl AsyncFnOnce(&str) -> ExampleResult) -> ExampleResult {
    if let Ok(hosts) = std::env::var(CONNECT_VARIABLE) {
        return tokio::time::timeout(EXAMPLE_TIMEOUT, example(&hosts)).await?;
    }
    let server = Server::start().await?;
    let outcome = tokio::time::timeout(EXAMPLE_TIMEOUT, example(&server.connect_string())).await;
    server.stop().await;
    outcome?
}
