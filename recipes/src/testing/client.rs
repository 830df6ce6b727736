//! The settings of test clients.

use menagerie_core::client::{Client, ClientBuilder};

use super::LONG_SESSION_TIMEOUT;

/// Returns a builder for a client that runs in the test's runtime, where a paused clock controls its timers.
pub(super) fn builder(hosts: &str) -> ClientBuilder {
    Client::builder().hosts(hosts).session_timeout(LONG_SESSION_TIMEOUT).dedicated_thread(false)
}
