//! The enforcement of request rate limits on one member.
//!
//! All connections of an identity share a schedule with one slot per request (the generic cell rate algorithm). A
//! connection reserves the next free slot and waits for it, so connections take turns.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::nonpoison::Mutex;
use crate::replica::{SharedReplicaState, rate_limits};
use crate::server::telemetry::metrics::MAX_NAME_CHARS;
use crate::state::auth;
use crate::wire::Id;
use crate::wire::proto::IdentityRateLimit;

/// The interval at which a member with active connections reads the limits from its tree, in milliseconds.
pub(crate) const RELOAD_INTERVAL_MS: u64 = 250;
/// The burst allowance: after being idle, an identity may send this many milliseconds' worth of requests at once.
const BURST_MS: u64 = 100;
const NANOS_PER_MS: u64 = 1_000_000;
/// The number of low bits of [`IdentityRateLimitTable::state`] that hold the generation.
const GENERATION_BITS: u32 = 20;
const MAX_GENERATION: u64 = (1 << GENERATION_BITS) - 1;

/// The request rate limiters of this member, one for each identity that has a limit. All connections share them.
///
/// The limits are stored in the data tree. This table caches them, and reloads them every [`RELOAD_INTERVAL_MS`] while
/// connections are active.
#[derive(Debug, Default)]
pub(crate) struct IdentityRateLimitTable {
    /// The monotonic time of the next reload in milliseconds (high bits), and the generation of the limits (low bits).
    /// They share one word, so that a connection needs a single load to see that nothing has changed.
    state: AtomicU64,
    schedules: Mutex<IdentityRateLimiters>,
}

/// The contents of an [`IdentityRateLimitTable`]: the limits as last read from the tree, and a limiter for each.
#[derive(Debug, Default)]
struct IdentityRateLimiters {
    /// Changes whenever the limits do. It is 0 until there has been a limit.
    generation: u64,
    limits: Vec<IdentityRateLimit>,
    by_identity: BTreeMap<String, Arc<IdentityRateLimiter>>,
}

/// The rate limiter of one identity on this member. It hands out time slots `interval_ns` apart, one per request.
#[derive(Debug)]
struct IdentityRateLimiter {
    interval_ns: u64,
    /// The monotonic time of the next free slot, in nanoseconds.
    next_ns: AtomicU64,
}

impl IdentityRateLimitTable {
    /// Reads the limits from the tree. The caller must not hold the tree's lock.
    pub(crate) fn reload(&self, shared: &SharedReplicaState, now_ms: u64) {
        // Read the tree before taking the mutex, which connections also take while they hold the tree's lock.
        let limits = rate_limits::stored(&shared.tree());
        self.update(limits, now_ms);
    }

    /// Returns the limits as of the last reload.
    pub(crate) fn current(&self) -> Vec<IdentityRateLimit> {
        self.schedules.lock().limits.clone()
    }

    fn update(&self, limits: Vec<IdentityRateLimit>, now_ms: u64) {
        let mut schedules = self.schedules.lock();
        if schedules.limits != limits {
            let mut old = std::mem::take(&mut schedules.by_identity);
            for IdentityRateLimit { identity, per_second } in &limits {
                let interval_ns = 1_000 * NANOS_PER_MS / u64::from(per_second.unsigned_abs().max(1));
                let kept = old.remove(identity).filter(|schedule| schedule.interval_ns == interval_ns);
                let new = || Arc::new(IdentityRateLimiter { interval_ns, next_ns: AtomicU64::new(0) });
                schedules.by_identity.insert(identity.clone(), kept.unwrap_or_else(new));
            }
            schedules.limits = limits;
            schedules.generation = schedules.generation % MAX_GENERATION + 1;
        }
        self.state.store(((now_ms + RELOAD_INTERVAL_MS) << GENERATION_BITS) | schedules.generation, Ordering::Relaxed);
    }
}

/// Applies the per-identity request rate limits to one connection.
///
/// It caches the limiters of the connection's identities from the [`IdentityRateLimitTable`]. A request is admitted
/// only when all of them allow it.
#[derive(Debug, Default)]
pub(crate) struct ConnectionIdentityRateLimits {
    generation: u64,
    schedules: Vec<Arc<IdentityRateLimiter>>,
    /// The time of the slot that is reserved for the next request, in nanoseconds.
    reserved_ns: Option<u64>,
}

impl ConnectionIdentityRateLimits {
    /// Reloads `table` from the tree if that is due, and selects this connection's limits again if they have changed.
    /// The caller must not hold the tree's lock.
    pub(crate) fn refresh(
        &mut self,
        table: &IdentityRateLimitTable,
        shared: &SharedReplicaState,
        now_ms: u64,
        ids: &[Id],
    ) {
        let mut state = table.state.load(Ordering::Relaxed);
        if now_ms >= state >> GENERATION_BITS {
            table.reload(shared, now_ms);
            state = table.state.load(Ordering::Relaxed);
        }
        if state & MAX_GENERATION != self.generation {
            self.select(table, ids);
        }
    }

    /// Looks up the limits of a client with `ids`. The super user has none, so that it can always remove a limit.
    pub(crate) fn select(&mut self, table: &IdentityRateLimitTable, ids: &[Id]) {
        let table = table.schedules.lock();
        self.generation = table.generation;
        let mut schedules = Vec::new();
        if !table.by_identity.is_empty() && ids.iter().all(|id| id.scheme != "super") {
            // Operators copy identities from reports, which shorten long names, so match that form too.
            let spellings = |id: &Id| {
                let name = auth::user_name(id);
                [canonical(&id.scheme, name), canonical(&id.scheme, &format!("{name:.MAX_NAME_CHARS$}"))]
            };
            let mut identities: Vec<String> = ids.iter().flat_map(spellings).collect();
            identities.sort_unstable();
            identities.dedup();
            schedules.extend(identities.iter().filter_map(|identity| table.by_identity.get(identity).cloned()));
        }
        // Keep the reserved slot if the same limits apply. Reserving again would yield the identity's last slot.
        if !schedules.iter().map(Arc::as_ptr).eq(self.schedules.iter().map(Arc::as_ptr)) {
            self.release_slot();
            self.schedules = schedules;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.schedules.is_empty()
    }

    /// Admits one request, or returns the time until its slot in milliseconds. The slot stays reserved meanwhile.
    pub(crate) fn try_admit(&mut self, now_ms: u64) -> Result<(), u64> {
        let earliest_ns = now_ms.saturating_sub(BURST_MS) * NANOS_PER_MS;
        let reserve = |schedule: &Arc<IdentityRateLimiter>| {
            schedule.next_ns.fetch_max(earliest_ns, Ordering::Relaxed);
            schedule.next_ns.fetch_add(schedule.interval_ns, Ordering::Relaxed)
        };
        let slot_ns = self.reserved_ns.unwrap_or_else(|| self.schedules.iter().map(reserve).max().unwrap_or(0));
        let wait_ms = slot_ns.div_ceil(NANOS_PER_MS).saturating_sub(now_ms);
        self.reserved_ns = (wait_ms > 0).then_some(slot_ns);
        if wait_ms > 0 { Err(wait_ms) } else { Ok(()) }
    }

    /// Drops this connection's reservation, if any, and moves each limiter's next free slot one interval earlier.
    ///
    /// Each reservation delays the identity's later requests by one interval, so the unused reservations of clients
    /// that keep reconnecting would add up.
    fn release_slot(&mut self) {
        if self.reserved_ns.take().is_some() {
            for schedule in &self.schedules {
                schedule.next_ns.fetch_sub(schedule.interval_ns, Ordering::Relaxed);
            }
        }
    }
}

impl Drop for ConnectionIdentityRateLimits {
    fn drop(&mut self) {
        self.release_slot();
    }
}

/// Returns the stored form of an identity that an operator typed. Returns `None` unless it is a valid `digest`, `sasl`,
/// `x509` or `ip` identity with a name of 1 to 1,024 bytes.
pub(super) fn parse_identity(identity: &str) -> Option<String> {
    let (scheme, name) = identity.split_once(':')?;
    // The shell's `whoami` prints a space after the colon. A limit stored with that space would match no client.
    let name = name.trim_start();
    let is_valid = match scheme {
        "digest" => !name.contains(':'),
        "sasl" | "x509" => true,
        "ip" => name.parse::<IpAddr>().is_ok(),
        _ => false,
    };
    (is_valid && (1..=1024).contains(&name.len())).then(|| canonical(scheme, name))
}

/// Returns `scheme:name`, with one spelling for each IP address.
fn canonical(scheme: &str, name: &str) -> String {
    match name.parse::<IpAddr>() {
        Ok(address) if scheme == "ip" => format!("ip:{}", address.to_canonical()),
        _ => format!("{scheme}:{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(limits: &[(&str, i32)]) -> IdentityRateLimitTable {
        let limit =
            |&(identity, per_second): &(&str, i32)| IdentityRateLimit { identity: identity.to_owned(), per_second };
        let table = IdentityRateLimitTable::default();
        table.update(limits.iter().map(limit).collect(), 0);
        table
    }

    fn connection(table: &IdentityRateLimitTable, ids: &[(&str, &str)]) -> ConnectionIdentityRateLimits {
        let mut limits = ConnectionIdentityRateLimits::default();
        limits.select(table, &ids.iter().map(|(scheme, id)| Id::new(*scheme, *id)).collect::<Vec<_>>());
        limits
    }

    #[test]
    fn connections_of_an_identity_share_its_rate_equally() {
        let table = table(&[("digest:app", 100)]);
        let mut connections = ["app:a", "app:b"].map(|id| (connection(&table, &[("digest", id)]), 0));
        for now_ms in 5_000..15_000 {
            for (limits, admitted) in &mut connections {
                while limits.try_admit(now_ms).is_ok() {
                    *admitted += 1;
                }
            }
        }
        // The first connection also gets the burst of 100 ms.
        assert_eq!(connections.map(|(_, admitted)| admitted), [511, 499]);
    }

    /// Regression test: any change of the limits moved all waiting connections of an identity to its last slot.
    #[test]
    fn unrelated_limit_does_not_move_reserved_slots() {
        let table = table(&[("sasl:app", 1)]);
        let mut connections = [(); 4].map(|()| connection(&table, &[("sasl", "app")]));
        let waits = connections.each_mut().map(|limits| limits.try_admit(5_000));
        assert_eq!(waits, [Ok(()), Err(900), Err(1_900), Err(2_900)]);
        let other = IdentityRateLimit { identity: "sasl:other".to_owned(), per_second: 5 };
        table.update([table.current(), vec![other]].concat(), 5_000);
        for (limits, wait) in connections.iter_mut().zip(waits).skip(1) {
            limits.select(&table, &[Id::new("sasl", "app")]);
            assert_eq!(limits.try_admit(5_000), wait);
        }
    }

    #[test]
    fn lowest_limit_applies_except_to_the_super_user() {
        let table = table(&[("ip:10.0.0.7", 1), ("sasl:app", 1_000)]);
        let mut both = connection(&table, &[("sasl", "app"), ("ip", "::ffff:10.0.0.7")]);
        assert_eq!((both.try_admit(5_000), both.try_admit(5_000)), (Ok(()), Err(900)));
        assert!(connection(&table, &[("ip", "10.0.0.7"), ("super", "")]).is_empty());
        assert!(connection(&table, &[("ip", "10.0.0.8"), ("digest", "app:x")]).is_empty());
    }

    #[test]
    fn closed_connection_gives_its_slot_back() {
        let table = table(&[("sasl:app", 1)]);
        let try_once = || connection(&table, &[("sasl", "app")]).try_admit(5_000);
        assert_eq!([try_once(), try_once(), try_once()], [Ok(()), Err(900), Err(900)]);
    }

    #[test]
    fn identities_are_validated() {
        assert_eq!(parse_identity("ip:0:0::1").as_deref(), Some("ip:::1"));
        assert_eq!(parse_identity("x509:CN=a,O=b").as_deref(), Some("x509:CN=a,O=b"));
        assert_eq!(parse_identity("digest: app").as_deref(), Some("digest:app"));
        for invalid in ["app", "digest:", "digest:app:password", "ip:10.0.0.0/8", "world:anyone"] {
            assert_eq!(parse_identity(invalid), None, "{invalid}");
        }
    }

    /// Regression test: reports shorten long names, and a limit on the reported name had no effect.
    #[test]
    fn limit_applies_to_the_shortened_name_in_a_report() {
        let subject = format!("CN={}", "n".repeat(200));
        for (length, applies) in [(127, false), (128, true), (subject.len(), true)] {
            let table = table(&[(&format!("x509:{}", &subject[..length]), 1)]);
            assert_eq!(!connection(&table, &[("x509", &subject)]).is_empty(), applies, "{length}");
        }
    }
}
