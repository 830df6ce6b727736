//! Test infrastructure for Menagerie: simulators, checkers, fault injection and interoperation with ZooKeeper.
//!
//! The modules that start real processes need the `system` feature, so that `cargo test --workspace` does not compile
//! them. They use only loopback addresses or their own network namespaces, and stop only processes that they started.

#[cfg(feature = "system")]
pub mod bench;
pub mod check;
#[cfg(feature = "system")]
pub mod faults;
#[cfg(feature = "system")]
pub mod harness;
#[cfg(feature = "system")]
pub mod interop;
pub mod scenarios;
pub mod sim;
pub mod tidy;
pub mod workspace;

pub use menagerie_core::embedded::port;

/// The result of a test. Any error fails the test with its message.
pub type TestResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A session timeout long enough to survive a server restart on a slow machine. The server's `maxSessionTimeout` must
/// allow it.
pub const LONG_SESSION: std::time::Duration = std::time::Duration::from_secs(30);
