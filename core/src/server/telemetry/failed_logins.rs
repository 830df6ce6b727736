//! Counts recent failed logins per address, to slow down password guessing.
//!
//! After a few failures, the answer to every login from that address is delayed, whether the login succeeds or not. If
//! only failures were delayed, the delay itself would reveal the outcome, and an attacker would not wait for it. No
//! address is locked out, because many clients may share it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use crate::nonpoison::Mutex;

/// Number of recent failures that cause no delay.
const FREE_FAILURES: u32 = 5;
/// The first delay. It doubles with each further failure.
const MIN_DELAY: Duration = Duration::from_millis(100);
/// The longest delay. It is below the shortest handshake timeout of Menagerie's client, so that clients which share an
/// address with an attacker keep their sessions.
const MAX_DELAY: Duration = Duration::from_millis(400);
/// The time without a failure after which an address starts from zero again.
const RESET_AFTER: Duration = Duration::from_mins(1);
/// Maximum number of counters. Further addresses share one.
const MAX_ADDRESSES: usize = 4096;

/// The recent failures of each address. The key `None` stands for all addresses that did not fit.
#[derive(Debug, Default)]
pub(crate) struct FailedLogins(Mutex<BTreeMap<Option<IpAddr>, FailedLoginCount>>);

#[derive(Debug)]
struct FailedLoginCount {
    count: u32,
    last: Instant,
}

impl FailedLogins {
    /// Records the outcome of a login, and returns how long to wait before answering it.
    pub(crate) fn record(&self, address: IpAddr, has_failed: bool) -> Duration {
        self.record_at(address, has_failed, Instant::now())
    }

    /// Records the outcome of a login, and waits until it may be answered.
    pub(crate) async fn record_and_wait(&self, address: IpAddr, has_failed: bool) {
        let delay = self.record(address, has_failed);
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }

    fn record_at(&self, address: IpAddr, has_failed: bool, now: Instant) -> Duration {
        let mut all = self.0.lock();
        let is_recent = |failures: &FailedLoginCount| now.saturating_duration_since(failures.last) < RESET_AFTER;
        let own = Some(network(address));
        if has_failed && all.len() >= MAX_ADDRESSES && !all.contains_key(&own) {
            all.retain(|_, failures| is_recent(failures));
        }
        let key = if all.len() < MAX_ADDRESSES || all.contains_key(&own) { own } else { None };
        let earlier = all.get(&key).filter(|failures| is_recent(failures)).map_or(0, |failures| failures.count);
        if has_failed {
            all.insert(key, FailedLoginCount { count: earlier.saturating_add(1), last: now });
        }
        // The delay depends only on earlier attempts, so that it does not reveal the outcome of this one.
        earlier
            .checked_sub(FREE_FAILURES)
            .map_or(Duration::ZERO, |excess| MIN_DELAY.saturating_mul(2_u32.saturating_pow(excess)).min(MAX_DELAY))
    }
}

/// Returns an IPv4 address unchanged, and the /64 network of an IPv6 address, because one host can use all of it.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64))),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_with_failures_applies_to_successes_and_ends() {
        let (logins, now, address) = (FailedLogins::default(), Instant::now(), IpAddr::from([10, 0, 0, 1]));
        let delays: Vec<u128> = (0..10).map(|_| logins.record_at(address, true, now).as_millis()).collect();
        assert_eq!(delays, [0, 0, 0, 0, 0, 100, 200, 400, 400, 400]);
        assert_eq!(logins.record_at(address, false, now), MAX_DELAY);
        assert_eq!(logins.record_at(IpAddr::from([10, 0, 0, 2]), false, now), Duration::ZERO);
        assert_eq!(logins.record_at(address, false, now + RESET_AFTER), Duration::ZERO);
    }

    #[test]
    fn addresses_beyond_the_limit_share_a_counter() {
        let (logins, now) = (FailedLogins::default(), Instant::now());
        let fail = |host: usize| logins.record_at(IpAddr::from((host as u32).to_be_bytes()), true, now);
        let delayed = (0..MAX_ADDRESSES + 20).filter(|host| !fail(*host).is_zero()).count();
        assert_eq!(delayed, 15);
    }
}
