//! The settings of test clients.

use menagerie_core::client::{Client, ClientBuilder};

use super::LONG_SESSION_TIMEOUT;

/// Returns a builder for a client that runs in the test's runtime, where a paused clock controls its timers.
pub(super) fn builder(hosts: &str) -> ClientBuilder {
    Client::builder().hosts(hosts).session_timeout(LONG_SESSION_TIMEOUT).dedicated_thread(false)
}

/// Splits a connect string into its server addresses and its chroot, which is empty if there is none.
pub(super) fn split_connect_string(hosts: &str) -> super::Result<(Vec<String>, &str)> {
    let servers = builder(hosts).targets()?.0.iter().map(ToString::to_string).collect();
    let chroot = &hosts[hosts.find('/').unwrap_or(hosts.len())..];
    Ok((servers, chroot.trim_end().trim_end_matches('/')))
}
