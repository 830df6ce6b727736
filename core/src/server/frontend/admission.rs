//! Connection limits (`maxClientCnxns` per address, `maxCnxns` in total) and a per-address limit on abandoned sessions.
//! The caller supplies the time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::nonpoison::Mutex;

/// Maximum number of recently opened, unclosed sessions per client address. A session counts for one to two times
/// `maxSessionTimeout`. Each session costs every member a few hundred bytes.
const MAX_SESSIONS_PER_ADDRESS: u32 = 100_000;

/// Counts open connections, from accept until the connection's task exits.
#[derive(Debug)]
pub(crate) struct ClientConnectionLimiter {
    /// Maximum number of connections in total; 0 means unlimited.
    max_total: u32,
    /// Maximum number of connections per address; 0 means unlimited.
    max_per_address: u32,
    /// The maximum session timeout, which is the longest a session can outlive its client.
    max_session_timeout_ms: u64,
    counts: Mutex<OpenClientConnectionCounts>,
}

#[derive(Debug, Default)]
struct OpenClientConnectionCounts {
    all: u32,
    by_address: BTreeMap<IpAddr, PerIpConnectionCounts>,
    /// Index of the current session-counting period. Each period lasts `max_session_timeout_ms`.
    period: u64,
}

#[derive(Debug, Default)]
struct PerIpConnectionCounts {
    connections: u32,
    /// Connections whose client has disconnected but whose requests are still being processed.
    draining: u32,
    /// Unclosed sessions opened in the current and the previous period. Older sessions have expired unless they still
    /// have a connection.
    sessions: [u32; 2],
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub(crate) struct ClientConnectionPermit {
    limiter: Arc<ClientConnectionLimiter>,
    address: IpAddr,
    is_draining: AtomicBool,
}

/// The reason a connection is rejected. The server closes it without sending anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConnectionLimitError {
    #[error("maxCnxns={0} is reached")]
    Full(u32),
    #[error("maxClientCnxns={0} is reached for its address")]
    AddressFull(u32),
}

impl ClientConnectionLimiter {
    /// Creates the limiter. A connection limit of 0 means unlimited.
    pub(crate) fn new(max_total: u32, max_per_address: u32, max_session_timeout_ms: u32) -> Arc<Self> {
        Arc::new(ClientConnectionLimiter {
            max_total,
            max_per_address,
            max_session_timeout_ms: u64::from(max_session_timeout_ms).max(1),
            counts: Mutex::default(),
        })
    }

    /// Acquires a permit for a connection from `address`.
    pub(crate) fn admit(self: &Arc<Self>, address: IpAddr) -> Result<ClientConnectionPermit, ConnectionLimitError> {
        let mut counts = self.counts.lock();
        let per_address = counts
            .by_address
            .get(&address)
            .map_or(0, |per_address| per_address.connections - per_address.draining.min(self.max_per_address));
        if self.max_per_address > 0 && per_address >= self.max_per_address {
            return Err(ConnectionLimitError::AddressFull(self.max_per_address));
        }
        // Check the total after the per-address limit. On `Full`, the caller may evict any unauthenticated connection
        // and admit this one, which must not let an address exceed its own limit.
        if self.max_total > 0 && counts.all >= self.max_total {
            return Err(ConnectionLimitError::Full(self.max_total));
        }
        Ok(self.count(&mut counts, address))
    }

    /// Acquires a permit regardless of the limits, for a connection that replaces an evicted one.
    pub(crate) fn admit_replacement(self: &Arc<Self>, address: IpAddr) -> ClientConnectionPermit {
        self.count(&mut self.counts.lock(), address)
    }

    fn count(self: &Arc<Self>, counts: &mut OpenClientConnectionCounts, address: IpAddr) -> ClientConnectionPermit {
        counts.all += 1;
        counts.by_address.entry(address).or_default().connections += 1;
        ClientConnectionPermit { limiter: Arc::clone(self), address, is_draining: AtomicBool::new(false) }
    }
}

impl OpenClientConnectionCounts {
    /// Advances to `period` and stops counting sessions that would have expired without a connection.
    fn advance(&mut self, period: u64) {
        let passed = period.saturating_sub(self.period);
        if passed == 0 {
            return;
        }
        self.period = period;
        self.by_address.retain(|_, address| {
            let [this, _] = address.sessions;
            address.sessions = [0, if passed == 1 { this } else { 0 }];
            !address.is_idle()
        });
    }
}

impl PerIpConnectionCounts {
    fn is_idle(&self) -> bool {
        self.connections == 0 && self.sessions == [0, 0]
    }
}

impl ClientConnectionPermit {
    /// Marks the client as disconnected while its remaining requests are processed, so that it can reconnect at once.
    /// Up to `maxClientCnxns` such connections are exempt from the per-address limit.
    pub(crate) fn mark_draining(&self) {
        if !self.is_draining.swap(true, Ordering::Relaxed)
            && let Some(address) = self.limiter.counts.lock().by_address.get_mut(&self.address)
        {
            address.draining += 1;
        }
    }

    /// Counts a new session for this address. Returns `false` instead if the address has recently opened too many
    /// sessions without closing them. Older sessions do not count; see [`MAX_SESSIONS_PER_ADDRESS`].
    pub(crate) fn try_count_session(&self, now_ms: u64) -> bool {
        let mut counts = self.limiter.counts.lock();
        counts.advance(now_ms / self.limiter.max_session_timeout_ms);
        let Some(address) = counts.by_address.get_mut(&self.address) else { return true };
        let allowed = address.sessions.iter().sum::<u32>() < MAX_SESSIONS_PER_ADDRESS;
        address.sessions[0] += u32::from(allowed);
        allowed
    }

    /// Records that a client at this address closed its session, or did not get a session that was counted.
    pub(crate) fn record_session_closed(&self) {
        if let Some(address) = self.limiter.counts.lock().by_address.get_mut(&self.address) {
            let [this, before] = &mut address.sessions;
            let count = if *this > 0 { this } else { before };
            *count = count.saturating_sub(1);
        }
    }
}

impl Drop for ClientConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts.lock();
        counts.all -= 1;
        if let Some(address) = counts.by_address.get_mut(&self.address) {
            address.connections -= 1;
            address.draining -= u32::from(self.is_draining.load(Ordering::Relaxed));
            if address.is_idle() {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draining_connections_are_exempt_up_to_the_per_address_limit() {
        let (limiter, address) = (ClientConnectionLimiter::new(0, 2, 1), IpAddr::from([127, 0, 0, 1]));
        let admit = || limiter.admit(address);
        let first = [admit().unwrap(), admit().unwrap()];
        assert_eq!(admit().unwrap_err(), ConnectionLimitError::AddressFull(2));
        first.iter().for_each(ClientConnectionPermit::mark_draining);
        first[0].mark_draining();
        let second = [admit().unwrap(), admit().unwrap()];
        assert_eq!(admit().unwrap_err(), ConnectionLimitError::AddressFull(2));
        second.iter().for_each(ClientConnectionPermit::mark_draining);
        let error = admit().unwrap_err();
        assert_eq!(error, ConnectionLimitError::AddressFull(2), "only maxClientCnxns draining ones are exempt");
        drop(first);
        drop((admit().unwrap(), second));
        assert!(limiter.counts.lock().by_address.is_empty());
    }

    fn address(last: u8) -> IpAddr {
        IpAddr::from([127, 0, 0, last])
    }

    #[test]
    fn limits_count_only_open_connections() {
        let limiter = ClientConnectionLimiter::new(3, 2, 1000);
        let one = limiter.admit(address(1)).unwrap();
        let other = limiter.admit(address(1)).unwrap();
        assert_eq!(limiter.admit(address(1)).unwrap_err(), ConnectionLimitError::AddressFull(2));
        let second = limiter.admit(address(2)).unwrap();
        assert_eq!(limiter.admit(address(3)).unwrap_err(), ConnectionLimitError::Full(3));
        drop(one);
        let again = limiter.admit(address(1)).unwrap();
        drop((other, second, again));
        let counts = limiter.counts.lock();
        assert_eq!((counts.all, counts.by_address.len()), (0, 0));
    }

    /// Regression test: at `maxCnxns`, an address could exceed `maxClientCnxns`, because `Full` lets the listener
    /// replace an unauthenticated connection of any other address.
    #[test]
    fn per_address_limit_takes_precedence_on_a_full_server() {
        let limiter = ClientConnectionLimiter::new(2, 1, 1000);
        let _permits = [1, 2].map(|last| limiter.admit(address(last)).unwrap());
        assert_eq!(limiter.admit(address(1)).unwrap_err(), ConnectionLimitError::AddressFull(1));
    }

    #[test]
    fn zero_is_no_limit() {
        let limiter = ClientConnectionLimiter::new(0, 0, 1000);
        let slots: Vec<ClientConnectionPermit> = (0..1000).map(|_| limiter.admit(address(1)).unwrap()).collect();
        assert_eq!(slots.len(), 1000);
    }
    #[test]
    fn sessions_are_counted_until_they_are_closed_or_have_expired() {
        let limiter = ClientConnectionLimiter::new(0, 0, 1000);
        let slot = limiter.admit(address(1)).unwrap();
        let open = |now_ms| (0..200_000).take_while(|_| slot.try_count_session(now_ms)).count();
        assert_eq!((open(500), open(1500)), (100_000, 0));
        slot.record_session_closed();
        assert_eq!((open(1500), open(1999)), (1, 0));
        assert!(limiter.admit(address(2)).unwrap().try_count_session(1999), "another address");
        assert_eq!(open(2000), 99_999, "only the previous period's session still counts");
        drop(slot);
        limiter.admit(address(3)).unwrap().try_count_session(9000);
        assert_eq!(limiter.counts.lock().by_address.len(), 1, "idle addresses are removed");
    }
}
