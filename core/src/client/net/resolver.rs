//! Looks up the host names of servers.
//!
//! A lookup cannot be cancelled, and can hang for a minute while DNS is down. So lookups run on detached threads.
//! In tokio's blocking pool, they would delay other work and the shutdown of the runtime.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, PoisonError};
use std::{io, thread};

use tokio::sync::watch;

/// Maximum number of lookups of one name in progress. More than one, because a lost packet stalls a lookup for seconds.
const MAX_LOOKUPS_PER_NAME: usize = 3;

/// Resolves host names with a bounded number of threads.
#[derive(Debug, Default)]
pub(crate) struct HostResolver {
    /// Each channel notifies its receivers only when a lookup completes.
    names: Mutex<BTreeMap<String, watch::Sender<NameState>>>,
}

#[derive(Debug, Default)]
struct NameState {
    /// Number of lookups in progress.
    running: usize,
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The error of the last completed lookup, if it failed.
    error: Option<String>,
}

impl HostResolver {
    /// Returns the addresses of `name`, with port 0. Cancel safe.
    pub(crate) async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, 0)]);
        }
        let channel = self.channel(name);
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

    fn channel(&self, name: &str) -> watch::Sender<NameState> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner).entry(name.to_owned()).or_default().clone()
    }
}

/// Starts a lookup of `name`, unless too many are in progress.
fn start_lookup(name: &str, channel: &watch::Sender<NameState>) {
    let mut may_start = false;
    channel.send_if_modified(|state| {
        may_start = state.running < MAX_LOOKUPS_PER_NAME;
        state.running += usize::from(may_start);
        false
    });
    if may_start {
        let (name, sender) = (name.to_owned(), channel.clone());
        let look_up = move || finish_lookup(&sender, (name.as_str(), 0_u16).to_socket_addrs().map(Iterator::collect));
        if let Err(error) = thread::Builder::new().name("menagerie-lookup".to_owned()).spawn(look_up) {
            finish_lookup(channel, Err(error));
        }
    }
}

fn finish_lookup(channel: &watch::Sender<NameState>, result: io::Result<Vec<SocketAddr>>) {
    channel.send_modify(|state| {
        state.running -= 1;
        match result {
            Ok(addresses) => (state.addresses, state.error) = (addresses, None),
            Err(error) => state.error = Some(error.to_string()),
        }
    });
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::time::Duration;

    use super::*;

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
}
