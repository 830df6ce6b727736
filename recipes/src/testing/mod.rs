//! Utilities for testing applications: embedded servers, fault injection and leak checks.
//!
//! Enable the `testing` feature in `[dev-dependencies]` to use this module.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> menagerie_recipes::testing::Result {
//! use menagerie_recipes::testing::{TestService, soon};
//! use menagerie_recipes::{Lock, GuardLossReason, GuardLossPolicy};
//!
//! let service = TestService::server().await?;
//! let (client, proxy) = service.client_with_proxy().await?;
//! let guard = Lock::acquire("/lock").on(&client).loss_policy(GuardLossPolicy::Expired).await?;
//!
//! proxy.partition().await;                         // disconnect the lock holder
//! service.expire(&client).await?;             // and expire its session
//! proxy.heal();
//! assert_eq!(soon("the holder sees the loss", guard.lost()).await?, GuardLossReason::SessionExpired);
//!
//! drop(guard);
//! service.assert_no_orphans("/").await?;
//! service.assert_no_watches().await?;
//! # Ok(())
//! # }
//! ```
//!
//! - [`TestService`] is the ZooKeeper service that the program under test connects to: an embedded server, an embedded
//!   ensemble or an external service.
//! - [`TestService::expire`] expires a session immediately.
//! - [`FaultProxy`] sits between a client and the service. It can drop connections, simulate a network partition, and
//!   drop a reply *after* the server has applied the request.
//! - [`TestService::lag`] makes a member of an embedded ensemble fall behind the leader.
//! - [`TestService::assert_no_watches`] and [`TestService::assert_no_orphans`] report leaked watches and znodes.
//! - [`soon`] and [`eventually`] wait for an event or a condition, with a timeout.
//! - [`poll_at_most`] cancels a future at a chosen await point.
//! - [`PausedClockGuard`] stops and advances client-side time.
//! - [`SeededRngGuard`] makes the recipes' random choices reproducible.
//! - The `container` module, with the `containers` feature, runs servers and ensembles in Docker.

mod client;
mod clock;
#[cfg(feature = "containers")]
pub mod container;
mod contender_name;
mod leaks;
mod proxy;
mod seeded_rng;
mod service;
mod wait;

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use menagerie_core::client::Client;
use menagerie_core::embedded::Server;

pub use clock::PausedClockGuard;
pub use menagerie_core::embedded::Ensemble;
pub use menagerie_core::server::ServerId;
pub use proxy::{FaultProxy, ProxyFault};
pub use seeded_rng::SeededRngGuard;
pub use service::{SessionToExpire, TestService};
pub use wait::{LimitedPollOutcome, eventually, poll_at_most, soon};

/// The result type of tests and test helpers, which accepts any error.
///
/// ```
/// # fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::Result;
/// fn port(text: &str) -> Result<u16> {
///     let (_, port) = text.split_once(':').ok_or("no port")?;
///     Ok(port.parse()?) // `?` converts any error
/// }
/// assert_eq!(port("localhost:2181")?, 2181);
/// assert!(port("localhost:zk").is_err());
/// # Ok(())
/// # }
/// ```
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The timeout of this module's wait functions: 50 seconds.
///
/// This is shorter than [`LONG_SESSION_TIMEOUT`], but longer than the 40 seconds that a client with such a session
/// needs to give up on an unresponsive server.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(50);

/// The session timeout of test clients: one minute.
///
/// It is long enough that sessions do not expire by accident on a slow machine, because a stalled test times out first.
/// Use [`TestService::expire`] to end such a session.
pub const LONG_SESSION_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs one of this crate's doc examples against a new embedded server. The example's client is also the ambient
/// client.
///
/// # Panics
/// Panics if the server cannot be started or the example fails.
#[doc(hidden)]
pub fn doc_example(example: impl AsyncFnOnce(Client) -> DocExampleResult) {
    run_doc_example(Box::new(|client| Box::pin(example(client))));
}

type DocExampleResult = std::result::Result<(), Box<dyn std::error::Error>>;

/// The body of [`doc_example`]. It is not generic, so that the runtime's code is not compiled again for each example.
fn run_doc_example<'a>(example: Box<dyn FnOnce(Client) -> LocalBoxFuture<'a, DocExampleResult> + 'a>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("cannot start a runtime");
    runtime.block_on(async {
        let server = Server::start().await.expect("cannot start a server");
        let client = Client::connect(server.connect_string()).await.expect("cannot connect to the server");
        crate::init(client.clone());
        example(client.clone()).await.expect("the example failed");
        // Finish the cleanup of dropped handles while the server runs. Otherwise the runtime's shutdown waits for that
        // cleanup to time out.
        drop(client.close().await);
    });
}
