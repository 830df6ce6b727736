//! Host name lookups for the server, outside tokio's blocking pool.
//!
//! A lookup cannot be cancelled, and can hang for a minute while DNS is down. In the blocking pool, lookups that their
//! callers have given up would queue without limit, ahead of snapshot transfers, and delay the runtime's shutdown.
//!
//! The client's `HostResolver` limits the lookups of each name. A server must limit their total instead, because its
//! peers can supply any number of names.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::{io, thread, vec};

use tokio::sync::{Semaphore, oneshot};

/// Maximum number of lookups in progress in one [`DnsLookupPool`]. Large, so that the retries for a name that hangs
/// leave room for other names.
const MAX_LOOKUPS: usize = 512;

/// The default pool. Connections to listed members use a pool of their own.
static SHARED_POOL: DnsLookupPool = DnsLookupPool::new();

/// Runs a bounded number of lookups, each on a detached thread.
pub(crate) struct DnsLookupPool(Semaphore);

impl DnsLookupPool {
    pub(crate) const fn new() -> Self {
        DnsLookupPool(Semaphore::const_new(MAX_LOOKUPS))
    }

    /// Waits until the pool has room, and runs `lookup`.
    ///
    /// # Cancel safety
    /// A lookup that has started runs to its end. One that is still waiting never runs.
    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        lookup: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.0.acquire().await.map_err(io::Error::other)?;
        let (sender, result) = oneshot::channel();
        thread::Builder::new().name("menagerie-lookup".to_owned()).spawn(move || {
            drop(sender.send(lookup()));
            drop(permit);
        })?;
        result.await.map_err(io::Error::other)?
    }
}

/// Returns the addresses of `host`, which is a name or an IP address. Cancel safe.
pub(crate) async fn lookup_host(host: &str, port: u16) -> io::Result<vec::IntoIter<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)].into_iter());
    }
    let target = (host.to_owned(), port);
    SHARED_POOL.run(move || target.to_socket_addrs()).await
}

/// Orders the addresses of a host name for binding or for connecting to a member, IPv4 first.
///
/// The system's resolver usually lists IPv6 first. ZooKeeper binds the first IPv4 address of a name, which is Java's
/// default, and connects to no other address of a member.
#[cfg(feature = "server")]
pub(crate) fn ipv4_first(addresses: impl Iterator<Item = SocketAddr>) -> vec::IntoIter<SocketAddr> {
    let mut addresses: Vec<SocketAddr> = addresses.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.into_iter()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Waker};

    use super::*;

    fn poll_once_and_cancel(future: impl Future) {
        assert!(pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }

    #[cfg(feature = "server")]
    #[test]
    fn ipv4_addresses_come_first_in_their_original_order() {
        let [v6, first, second] = ["[::1]:1", "127.0.0.2:1", "127.0.0.1:1"].map(|it| it.parse::<SocketAddr>().unwrap());
        assert_eq!(ipv4_first([v6, first, second].into_iter()).collect::<Vec<_>>(), [first, second, v6]);
    }

    #[tokio::test]
    async fn cancelled_lookups_do_not_queue_behind_a_hung_one() {
        static POOL: DnsLookupPool = DnsLookupPool(Semaphore::const_new(1));
        let (release, hung) = mpsc::channel::<()>();
        poll_once_and_cancel(POOL.run(move || Ok(hung.recv())));
        let (started, has_started) = mpsc::channel();
        poll_once_and_cancel(POOL.run(move || Ok(started.send(()))));
        assert_eq!(has_started.try_recv(), Err(mpsc::TryRecvError::Disconnected));
        drop(release);
        assert_eq!(POOL.run(|| Ok(7)).await.unwrap(), 7);
    }
}
