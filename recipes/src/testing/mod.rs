//! Tools to test applications that use recipes: servers inside the test's process, faults on demand, and checks that nothing is left behind. Enable
//! the feature `testing` in `[dev-dependencies]`.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> menagerie_recipes::testing::Result {
//! use menagerie_recipes::testing::{Service, soon};
//! use menagerie_recipes::{Lock, Loss, LossPolicy};
//!
//! let service = Service::server().await?;
//! let (client, proxy) = service.client_with_proxy().await?;
//! let guard = Lock::acquire("/lock").on(&client).loss_policy(LossPolicy::Expired).await?;
//!
//! proxy.part().await;                         // the holder is cut off
//! service.expire(&client).await?;             // and its session ends
//! proxy.heal();
//! assert_eq!(soon("the holder is told", guard.lost()).await?, Loss::SessionExpired);
//!
//! drop(guard);
//! service.assert_no_orphans("/").await?;
//! service.assert_no_watches().await?;
//! # Ok(())
//! # }
//! ```
//!
//! * [`Service`] is what the program under test connects to: one embedded server, an embedded ensemble, or a service that runs elsewhere.
//! * [`Service::expire`] ends a session as its timeout would, at once.
//! * [`Proxy`] stands between a client and the service: it cuts, parts and heals, and drops the reply of an operation *after* the service has
//!   carried it out.
//! * [`Service::lag`] makes a member of an embedded ensemble fall behind.
//! * [`Service::assert_no_watches`] and [`Service::assert_no_orphans`] fail with the names of what is left.
//! * [`soon`] and [`eventually`] wait for what must happen, [`poll_times`] drops a future at each of its await points.
//! * [`Clock`] stops and moves the time of the client's side; [`Replay`] makes the random choices of recipes follow from a seed.
//! * `container`, with the feature `containers`, runs servers and ensembles in Docker.

mod clock;
#[cfg(feature = "containers")]
pub mod container;
mod names;
mod proxy;
mod replay;
mod service;
mod traces;
mod wait;

use std::time::Duration;

pub use clock::Clock;
pub use proxy::{Fault, Proxy};
pub use replay::Replay;
pub use service::{Service, Victim};
pub use wait::{Polled, eventually, poll_times, soon};

/// What a test, or a step of one, returns: any error ends it with its message.
///
/// ```
/// # fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::testing::Result;
/// fn port(text: &str) -> Result<u16> {
///     let (_, port) = text.split_once(':').ok_or("no port")?;
///     Ok(port.parse()?) // any error will do
/// }
/// assert_eq!(port("localhost:2181")?, 2181);
/// assert!(port("localhost:zk").is_err());
/// # Ok(())
/// # }
/// ```
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// How long anything that must happen may take: 50 s. That is less than a [`LONG_SESSION`], and longer than a client with one needs to give up a
/// server that does not answer (40 s).
pub const PATIENCE: Duration = Duration::from_secs(50);

/// The timeout of sessions that must not expire by themselves, however slow the machine: one minute. A test that waits for so long has failed
/// before. [`Service::expire`] ends them.
pub const LONG_SESSION: Duration = Duration::from_mins(1);
