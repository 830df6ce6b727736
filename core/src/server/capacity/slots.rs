//! Limits the connections of a port without letting unauthenticated peers lock others out.
//!
//! A connection is evictable until its peer has authenticated, if the port requires that. A full port admits a new
//! connection by evicting the oldest evictable connection of the source that has the most. A source is an IPv4 address
//! or an IPv6 /64 network. A peer that floods a port therefore evicts its own connections first, however fast it
//! reconnects.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::nonpoison::Mutex;
use crate::server::telemetry::failed_logins::network;

/// Maximum number of evictable connections per port, which bounds their memory if descriptors are plentiful.
const MAX_EVICTABLE: usize = 8192;
/// Upper bound on the reserved slots, which are an eighth of the port's slots. Connections that are exempt from
/// eviction cannot fill them, so that a new connection, such as a health probe, can always get a slot.
const MAX_RESERVED: usize = 64;
/// How long a new connection waits for an evicted one to close.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between warnings about evictions on one port.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Limits the number of connections on one port. When the port is full, it evicts an unauthenticated connection to
/// admit a new one.
#[derive(Debug)]
pub(crate) struct EvictingConnectionLimiter {
    /// The name of the port, for the log.
    port: &'static str,
    /// One permit per free slot. An evicted connection keeps its slot until it has closed.
    free: Arc<Semaphore>,
    max_kept: usize,
    table: Mutex<ConnectionEvictionTable>,
}

/// The evictable connections of one source by id, and thus oldest first, each with its address and eviction signal.
type EvictableConnections = BTreeMap<u64, (IpAddr, CancellationToken)>;

/// The open connections of an [`EvictingConnectionLimiter`], indexed so that the next one to evict is found without a
/// scan.
#[derive(Debug, Default)]
struct ConnectionEvictionTable {
    next_id: u64,
    /// Ids of the connections that are no longer evictable.
    kept: BTreeSet<u64>,
    evictable_count: usize,
    by_source: BTreeMap<IpAddr, EvictableConnections>,
    /// The sources in the order of eviction: by their number of connections, then by the id of their oldest.
    ranking: BTreeSet<(Reverse<usize>, u64, IpAddr)>,
    evicted_total: u64,
    last_warning: Option<Instant>,
}

/// One connection's slot in an [`EvictingConnectionLimiter`], released on drop. It also carries the signal that the
/// connection has been evicted and must close.
#[derive(Debug)]
pub(crate) struct PortConnectionPermit {
    slots: Arc<EvictingConnectionLimiter>,
    id: u64,
    address: IpAddr,
    eviction: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl EvictingConnectionLimiter {
    /// Creates `total` slots for the port called `port`.
    pub(crate) fn new(port: &'static str, total: usize) -> Arc<Self> {
        let total = total.min(Semaphore::MAX_PERMITS);
        Arc::new(EvictingConnectionLimiter {
            port,
            free: Arc::new(Semaphore::new(total)),
            max_kept: total - total.div_ceil(8).min(MAX_RESERVED),
            table: Mutex::default(),
        })
    }

    /// Returns an evictable slot for a connection from `address`. If the port is full, or has `MAX_EVICTABLE` evictable
    /// connections, first evicts one. Returns `None` if no slot becomes free within `RELEASE_TIMEOUT`.
    pub(crate) async fn acquire(self: &Arc<Self>, address: IpAddr) -> Option<PortConnectionPermit> {
        if self.free.available_permits() == 0 || self.table.lock().evictable_count >= MAX_EVICTABLE {
            self.evict(None);
        }
        let permit = tokio::time::timeout(RELEASE_TIMEOUT, Arc::clone(&self.free).acquire_owned()).await.ok()?.ok()?;
        let (address, eviction) = (address.to_canonical(), CancellationToken::new());
        let mut table = self.table.lock();
        let id = table.next_id;
        table.next_id += 1;
        table.update(address, |connections| connections.insert(id, (address, eviction.clone())));
        Some(PortConnectionPermit { slots: Arc::clone(self), id, address, eviction, _permit: permit })
    }

    /// Evicts the oldest evictable connection of `address` or, for `None`, of the source that has the most. Returns
    /// false if there is no such connection.
    pub(crate) fn evict(&self, address: Option<IpAddr>) -> bool {
        let mut table = self.table.lock();
        let Some((remote, eviction)) = table.take_oldest(address) else { return false };
        eviction.cancel();
        table.evicted_total += 1;
        if table.last_warning.is_none_or(|warned| warned.elapsed() >= WARN_INTERVAL) {
            table.last_warning = Some(Instant::now());
            let (port, evicted_total) = (self.port, table.evicted_total);
            drop(table);
            tracing::warn!(
                port,
                %remote,
                evicted_total,
                limit = if address.is_some() { "per address" } else { "per port" },
                "too many connections; evicting connections that have not finished the handshake or a required login"
            );
        }
        true
    }
}

impl ConnectionEvictionTable {
    fn take_oldest(&mut self, address: Option<IpAddr>) -> Option<(IpAddr, CancellationToken)> {
        let source = address.or_else(|| self.ranking.first().map(|(_, _, source)| *source))?;
        self.update(source, |connections| {
            let (&id, _) = connections.iter().find(|(_, (own, _))| address.is_none_or(|address| address == *own))?;
            connections.remove(&id)
        })
    }

    /// Applies `change` to the evictable connections from `address`, or from its /64 network for IPv6. Then updates
    /// `evictable_count` and that group's position in `ranking`, the eviction order.
    fn update<T>(&mut self, address: IpAddr, change: impl FnOnce(&mut EvictableConnections) -> T) -> T {
        let source = network(address);
        let rank = |connections: &EvictableConnections| {
            connections.first_key_value().map(|(oldest, _)| (Reverse(connections.len()), *oldest, source))
        };
        let mut connections = self.by_source.remove(&source).unwrap_or_default();
        if let Some(before) = rank(&connections) {
            self.ranking.remove(&before);
        }
        self.evictable_count -= connections.len();
        let result = change(&mut connections);
        self.evictable_count += connections.len();
        if let Some(after) = rank(&connections) {
            self.ranking.insert(after);
            self.by_source.insert(source, connections);
        }
        result
    }
}

impl PortConnectionPermit {
    /// Returns a token that is cancelled on eviction. The holder must then close the connection and drop the slot at
    /// once, because the port's accept loop waits for it.
    pub(crate) fn eviction(&self) -> CancellationToken {
        self.eviction.clone()
    }

    /// Exempts the connection from eviction. Returns false if it has been evicted, or if only the reserved slots are
    /// left.
    pub(crate) fn keep(&self) -> bool {
        let mut table = self.slots.table.lock();
        if table.kept.len() < self.slots.max_kept
            && table.update(self.address, |connections| connections.remove(&self.id)).is_some()
        {
            table.kept.insert(self.id);
        }
        table.kept.contains(&self.id)
    }
}

impl Drop for PortConnectionPermit {
    fn drop(&mut self) {
        let mut table = self.slots.table.lock();
        if !table.kept.remove(&self.id) {
            table.update(self.address, |connections| connections.remove(&self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn acquire(slots: &Arc<EvictingConnectionLimiter>, address: &str) -> PortConnectionPermit {
        slots.acquire(address.parse().unwrap()).await.unwrap()
    }

    #[tokio::test]
    async fn source_with_the_most_connections_loses_its_oldest() {
        let slots = EvictingConnectionLimiter::new("test", 8);
        let mut held = Vec::new();
        for address in ["10.0.0.1", "2001:db8::1", "2001:db8::2", "2001:db8::3"] {
            held.push(acquire(&slots, address).await);
        }
        for expected in [vec![1], vec![1, 2], vec![0, 1, 2], vec![0, 1, 2, 3]] {
            assert!(slots.evict(None));
            let evicted: Vec<usize> = (0..4).filter(|index| held[*index].eviction().is_cancelled()).collect();
            assert_eq!(evicted, expected);
        }
        assert!(!slots.evict(None) && !held[0].keep());
    }

    #[tokio::test(start_paused = true)]
    async fn full_port_evicts_only_unkept_connections_and_waits_for_them_to_close() {
        let slots = EvictingConnectionLimiter::new("test", 2);
        let (kept, other) = (acquire(&slots, "10.0.0.1").await, acquire(&slots, "10.0.0.1").await);
        assert!(kept.keep() && kept.keep() && !other.keep(), "one slot is reserved");
        assert!(slots.acquire([10, 0, 0, 2].into()).await.is_none(), "the evicted connection is still open");
        assert!(other.eviction().is_cancelled() && !kept.eviction().is_cancelled());
        drop(other);
        drop((acquire(&slots, "10.0.0.2").await, kept));
        let table = slots.table.lock();
        assert!(table.kept.is_empty() && table.by_source.is_empty() && table.ranking.is_empty());
        assert_eq!(table.evictable_count, 0);
    }
}
