//! Connects to a server that may have several addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::QuorumTransportState;
use super::security::{PeerStream, QuorumTlsMode, minimize_send_delay};
use crate::dns::{self, DnsLookupPool};
use crate::nonpoison::Mutex;
use crate::wire::HostPort;

/// How long to wait for a lookup before using the previous result. Shorter than a learner's time to join a leader.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);
/// Delay before the next address of a host name is tried in parallel.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

/// The pool for connecting to listed members. It is separate, so that lookups of names that peers supply, for example
/// in certificates, cannot fill it.
static MEMBER_POOL: DnsLookupPool = DnsLookupPool::new();

/// The result of the last successful lookup of each member's host name.
pub(super) type PeerDnsCache = Mutex<BTreeMap<String, Vec<SocketAddr>>>;

/// The policy for a host name that does not resolve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DnsFailurePolicy {
    /// Fail. The server may be gone, and another server may have its old address.
    Fail,
    /// Use the last known addresses, as ZooKeeper does. For a server that is known to be running.
    UsePrevious,
}

/// Connects to all addresses in parallel. Returns the first connection that succeeds, and its host.
///
/// `timeout` starts after the host name lookup, which may take up to the longer of `timeout` and `initLimit`.
pub(super) async fn connect_any(
    shared: &QuorumTransportState,
    addresses: Vec<HostPort>,
    timeout: Duration,
    on_lookup_failure: DnsFailurePolicy,
) -> io::Result<(PeerStream, String)> {
    let mut dials = JoinSet::new();
    for HostPort { host, port } in addresses {
        let security = Arc::clone(&shared.security);
        // Cache DNS results only for configured hosts. Peers can advertise arbitrary host names, which would let the
        // cache grow without limit.
        let is_listed = shared.addresses.hosts().contains(&host);
        let known = is_listed.then(|| Arc::clone(&shared.resolved_hosts));
        let lookup_timeout = timeout.max(shared.settings.init_timeout);
        dials.spawn(async move {
            let lookup = async {
                match known {
                    Some(known) => resolve(&host, known, on_lookup_failure).await,
                    None => dns::lookup_host(&host, port).await.map(Iterator::collect),
                }
            };
            // By default, glibc waits 5 s for an unresponsive name server, which would use up `cnxTimeout`.
            let resolved = tokio::time::timeout(lookup_timeout, lookup).await??;
            let stream = tokio::time::timeout(timeout, open(&security, resolved, &host, port)).await??;
            Ok::<_, io::Error>((stream, host))
        });
    }
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "no address is known for this server");
    while let Some(dialled) = dials.join_next().await {
        match dialled.map_err(io::Error::other).and_then(|dialled| dialled) {
            Ok(opened) => return Ok(opened),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Forgets the last known addresses of each of a member's `hosts` that did not resolve to `remote`.
///
/// The member has just connected from `remote`. It may have moved, and its old address may be unreachable or belong to
/// another server.
pub(super) fn forget_if_moved(known: &PeerDnsCache, hosts: &[String], remote: IpAddr) {
    let is_remote = |address: &SocketAddr| address.ip().to_canonical() == remote.to_canonical();
    let mut known = known.lock();
    known.retain(|host, addresses| !hosts.contains(host) || addresses.iter().any(is_remote));
}

/// Returns the addresses of `host`, with port 0, and records them in `known`.
async fn resolve(host: &str, known: Arc<PeerDnsCache>, on_failure: DnsFailurePolicy) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, 0)]);
    }
    let previous = known.lock().get(host).cloned();
    let name = host.to_owned();
    // The lookup records its own result, so that a late answer still replaces an outdated address.
    let lookup = MEMBER_POOL.run(move || {
        let found: Vec<SocketAddr> = (name.as_str(), 0_u16).to_socket_addrs()?.collect();
        known.lock().insert(name, found.clone());
        Ok(found)
    });
    let Some(previous) = previous.filter(|_| on_failure == DnsFailurePolicy::UsePrevious) else {
        return lookup.await;
    };
    if let Ok(Ok(found)) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
        return Ok(found);
    }
    tracing::warn!(host, "host name lookup failed or is slow; using the last known address");
    Ok(previous)
}

async fn open(security: &QuorumTlsMode, resolved: Vec<SocketAddr>, host: &str, port: u16) -> io::Result<PeerStream> {
    let stream = connect_in_order(resolved, port).await?;
    minimize_send_delay(&stream);
    security.open(stream, host).await
}

/// Tries the addresses of one host in the order in which a member tries to bind them. An attempt that is slow continues
/// in parallel with the next one, because packets to its address may be dropped. If all fail, returns the first error.
async fn connect_in_order(addresses: Vec<SocketAddr>, port: u16) -> io::Result<TcpStream> {
    let (mut attempts, mut failure) = (JoinSet::new(), None);
    let mut untried = dns::ipv4_first(addresses.into_iter());
    loop {
        if let Some(mut address) = untried.next() {
            address.set_port(port);
            attempts.spawn(TcpStream::connect(address));
        }
        let Ok(finished) = tokio::time::timeout(NEXT_ADDRESS_DELAY, attempts.join_next()).await else { continue };
        let Some(attempt) = finished else {
            return Err(failure.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()));
        };
        match attempt.map_err(io::Error::other)? {
            Ok(stream) => return Ok(stream),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_of_a_member_that_moved_is_forgotten() {
        let entry = |host: &str, last| (host.to_owned(), vec![SocketAddr::from(([10, 0, 0, last], 0))]);
        let known = Mutex::new(BTreeMap::from([entry("a", 1), entry("b", 2)]));
        forget_if_moved(&known, &["a".to_owned()], IpAddr::from([10, 0, 0, 1]));
        forget_if_moved(&known, &["b".to_owned()], IpAddr::from([10, 0, 0, 9]));
        assert_eq!(*known.lock(), BTreeMap::from([entry("a", 1)]));
    }

    /// Regression test: every attempt queued another lookup in tokio's blocking pool, which snapshot transfers need.
    #[test]
    fn member_lookups_do_not_use_the_blocking_pool() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
        runtime.unwrap().block_on(async {
            let (_release, blocked) = std::sync::mpsc::channel::<()>();
            let _busy = tokio::task::spawn_blocking(move || blocked.recv());
            let known = Arc::new(PeerDnsCache::default());
            let lookup = resolve("localhost", Arc::clone(&known), DnsFailurePolicy::Fail);
            let found = tokio::time::timeout(Duration::from_mins(1), lookup).await.unwrap().unwrap();
            assert_eq!(known.lock()["localhost"], found);
        });
    }

    /// Regression test: if packets to a name's first address were dropped, every attempt timed out on that address.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn unresponsive_address_does_not_block_the_next_one() {
        let working = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = working.local_addr().unwrap();
        let (socket, first) = (tokio::net::TcpSocket::new_v4().unwrap(), ([127, 0, 0, 2], second.port()).into());
        socket.bind(first).unwrap();
        // The kernel drops connection requests while the accept queue is full.
        let _full = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(first).await.unwrap();
        let opened =
            tokio::time::timeout(Duration::from_secs(30), connect_in_order(vec![first, second], second.port()));
        assert!(opened.await.unwrap().is_ok());
    }
}
