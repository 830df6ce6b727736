//! Looks up the host names of servers, and remembers their last known addresses.
//!
//! A lookup cannot be cancelled, and can hang for a minute while DNS is down. So lookups run on detached threads.
//! In tokio's blocking pool, they would delay other work and the shutdown of the runtime.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::time::Duration;
use std::{io, mem, thread};

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::nonpoison::Mutex;
use crate::wire::HostPort;

/// Maximum number of lookups of one name in progress. More than one, because a lost packet stalls a lookup for seconds.
const MAX_LOOKUPS_PER_NAME: usize = 3;
/// How long to wait for a lookup before using the last known addresses.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

/// Resolves host names with a bounded number of threads.
#[derive(Debug, Default)]
pub(crate) struct HostResolver {
    /// Each channel notifies its receivers only when a lookup completes.
    names: Mutex<BTreeMap<String, watch::Sender<HostLookupState>>>,
}

#[derive(Debug, Default)]
struct HostLookupState {
    /// Number of lookups in progress.
    running: usize,
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The error of the last completed lookup, if it failed.
    error: Option<String>,
    /// Whether the use of `addresses` as a fallback has been logged since they were found.
    has_warned: bool,
}

impl HostResolver {
    /// Returns the addresses of `name`, with port 0. Cancel safe.
    pub(crate) async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, 0)]);
        }
        look_up(name, self.channel(name)).await
    }

    /// Like [`HostResolver::resolve`], but returns the last known addresses, if any, while DNS seems to be down: the
    /// lookups of this name and of all other known names fail or are slow.
    ///
    /// If only this name fails, its server was probably removed, and another ensemble's server may have its address.
    /// The addresses are kept for a later outage all the same: behind a caching resolver, an outage also starts with
    /// one failing name.
    pub(crate) async fn resolve_or_last_known(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let channel = self.channel(name);
        if channel.borrow().addresses.is_empty() {
            return self.resolve(name).await;
        }
        let mut lookup = pin!(self.resolve(name));
        let result = timeout(LOOKUP_TIMEOUT, &mut lookup).await;
        if matches!(result, Ok(Ok(_))) || self.resolves_another_name(name).await {
            return match result {
                Ok(completed) => completed,
                Err(_slow) => lookup.await,
            };
        }
        let mut has_warned = false;
        channel.send_if_modified(|state| {
            has_warned = mem::replace(&mut state.has_warned, true);
            false
        });
        if !has_warned {
            tracing::warn!(host = name, "host name lookup failed or is slow; using the last known address");
        }
        Ok(channel.borrow().addresses.clone())
    }

    /// Starts a lookup of each of `hosts` that has no known address, and forgets all names that are not in `hosts`.
    pub(crate) fn prefetch(&self, hosts: &[HostPort]) {
        let is_listed = |name: &str| hosts.iter().any(|listed| listed.host == name);
        self.names.lock().retain(|name, _| is_listed(name));
        for HostPort { host, .. } in hosts.iter().filter(|listed| listed.host.parse::<IpAddr>().is_err()) {
            let channel = self.channel(host);
            let is_unknown = channel.borrow().addresses.is_empty();
            if is_unknown {
                start_lookup(host, &channel);
            }
        }
    }

    /// Returns whether a known name other than `name` resolves within [`LOOKUP_TIMEOUT`].
    async fn resolves_another_name(&self, name: &str) -> bool {
        let others: Vec<String> = (self.names.lock().iter())
            .filter(|(other, channel)| *other != name && !channel.borrow().addresses.is_empty())
            .map(|(other, _)| other.clone())
            .collect();
        let mut lookups = JoinSet::new();
        for other in others {
            let channel = self.channel(&other);
            lookups.spawn(async move { timeout(LOOKUP_TIMEOUT, look_up(&other, channel)).await });
        }
        while let Some(result) = lookups.join_next().await {
            if matches!(result, Ok(Ok(Ok(_)))) {
                return true;
            }
        }
        false
    }

    fn channel(&self, name: &str) -> watch::Sender<HostLookupState> {
        self.names.lock().entry(name.to_owned()).or_default().clone()
    }
}

/// Starts a lookup of `name`, and returns the result of the next one that completes.
async fn look_up(name: &str, channel: watch::Sender<HostLookupState>) -> io::Result<Vec<SocketAddr>> {
    let mut completed = channel.subscribe();
    start_lookup(name, &channel);
    // This cannot fail, because `channel` is a sender.
    let _changed = completed.changed().await;
    let state = completed.borrow();
    match &state.error {
        // Resolver errors have no distinct `ErrorKind`, so mark them as `NotFound`.
        Some(error) => Err(io::Error::new(io::ErrorKind::NotFound, error.clone())),
        None => Ok(state.addresses.clone()),
    }
}

/// Starts a lookup of `name`, unless too many are in progress.
fn start_lookup(name: &str, channel: &watch::Sender<HostLookupState>) {
    let mut may_start = false;
    channel.send_if_modified(|state| {
        may_start = state.running < MAX_LOOKUPS_PER_NAME;
        state.running += usize::from(may_start);
        false
    });
    if may_start {
        let (name, sender) = (name.to_owned(), channel.clone());
        let run = move || finish_lookup(&sender, (name.as_str(), 0_u16).to_socket_addrs().map(Iterator::collect));
        if let Err(error) = thread::Builder::new().name("menagerie-lookup".to_owned()).spawn(run) {
            finish_lookup(channel, Err(error));
        }
    }
}

fn finish_lookup(channel: &watch::Sender<HostLookupState>, result: io::Result<Vec<SocketAddr>>) {
    channel.send_modify(|state| {
        state.running -= 1;
        match result {
            Ok(addresses) => {
                *state = HostLookupState { running: state.running, addresses, ..HostLookupState::default() }
            }
            Err(error) => state.error = Some(error.to_string()),
        }
    });
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    impl HostResolver {
        /// Makes `addresses` the last known ones of `name`, and makes all lookups of it hang.
        #[cfg(all(feature = "tls", target_os = "linux"))]
        pub(crate) fn set_last_known(&self, name: &str, addresses: Vec<SocketAddr>) {
            self.channel(name)
                .send_modify(|state| (state.addresses, state.running) = (addresses, MAX_LOOKUPS_PER_NAME));
        }

        /// Waits until a lookup of `name` has succeeded, and makes all later ones hang. Starts no lookup itself.
        pub(crate) async fn hang_once_resolved(&self, name: &str) {
            let channel = self.channel(name);
            channel.subscribe().wait_for(|state| !state.addresses.is_empty()).await.unwrap();
            channel.send_modify(|state| state.running += MAX_LOOKUPS_PER_NAME);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn hung_lookups_are_shared() {
        let resolver = HostResolver::default();
        let channel = resolver.channel("zk");
        channel.send_modify(|state| state.running = MAX_LOOKUPS_PER_NAME);
        let addresses = vec![SocketAddr::from(([10, 0, 0, 1], 0))];
        let answer = async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert_eq!(channel.borrow().running, MAX_LOOKUPS_PER_NAME);
            finish_lookup(&channel, Ok(addresses.clone()));
        };
        let (found, ()) = tokio::join!(resolver.resolve("zk"), answer);
        assert_eq!(found.unwrap(), addresses);
    }

    #[tokio::test(start_paused = true)]
    async fn last_known_address_is_used_only_if_no_other_name_resolves() {
        let addresses = vec![SocketAddr::from(([10, 0, 0, 1], 0))];
        for is_dns_up in [false, true] {
            let resolver = HostResolver::default();
            let [removed, other] = ["zk-1", "zk-2"].map(|name| resolver.channel(name));
            for channel in [&removed, &other] {
                // No real lookup starts while this many are running.
                channel
                    .send_modify(|state| (state.running, state.addresses) = (MAX_LOOKUPS_PER_NAME, addresses.clone()));
            }
            let answer = async {
                tokio::time::sleep(Duration::from_millis(10)).await;
                finish_lookup(&removed, Err(io::ErrorKind::Other.into()));
                tokio::time::sleep(Duration::from_millis(10)).await;
                finish_lookup(&other, if is_dns_up { Ok(addresses.clone()) } else { Err(io::ErrorKind::Other.into()) });
            };
            let (found, ()) = tokio::join!(resolver.resolve_or_last_known("zk-1"), answer);
            assert_eq!(found.ok(), (!is_dns_up).then(|| addresses.clone()));
        }
    }

    #[tokio::test]
    async fn prefetched_addresses_replace_a_hung_lookup() {
        let resolver = HostResolver::default();
        resolver.prefetch(&[HostPort { host: "localhost".to_owned(), port: 2181 }]);
        resolver.hang_once_resolved("localhost").await;
        assert!(resolver.resolve_or_last_known("localhost").await.unwrap()[0].ip().is_loopback());
        resolver.prefetch(&[]);
        assert!(resolver.channel("localhost").borrow().addresses.is_empty(), "a removed host is forgotten");
    }
}
