//! The order in which hosts are tried, and the last failure of each.

use crate::client::{ConnectFailure, HostConnectFailure};
use crate::wire::HostPort;

/// Environment variable that holds the default connect string for the command-line programs, and for recipes that are
/// used without an explicit client. `Client` itself does not read it.
pub const CONNECT_VARIABLE: &str = "MENAGERIE_CONNECT";
/// Connect string that the command-line programs and the recipes use if no argument or environment variable gives one.
pub const DEFAULT_HOSTS: &str = "127.0.0.1:2181";

/// The hosts of a connect string, shuffled once and then tried round-robin. This spreads clients across the ensemble
/// and tries every host before repeating one.
#[derive(Debug)]
pub(crate) struct HostList {
    all: Vec<HostPort>,
    /// The last failure of each host since the session was last connected.
    failures: Vec<Option<ConnectFailure>>,
    next: usize,
    rng: fastrand::Rng,
}

impl HostList {
    /// Shuffles `hosts` (at least one) with `seed`.
    pub(crate) fn new(mut hosts: Vec<HostPort>, seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        rng.shuffle(&mut hosts);
        HostList { failures: vec![None; hosts.len()], all: hosts, next: 0, rng }
    }

    /// Records a failed attempt. A plain `Closed` does not overwrite a more specific reason found with `srvr`.
    pub(crate) fn record_failure(&mut self, host: &HostPort, failure: ConnectFailure) {
        let known = self.failure_mut(host).and_then(|known| *known);
        if failure != ConnectFailure::Closed || !known.is_some_and(ConnectFailure::is_close_reason) {
            self.set_failure(host, failure);
        }
    }

    /// Sets a host's failure unconditionally, overwriting any earlier one.
    pub(crate) fn set_failure(&mut self, host: &HostPort, failure: ConnectFailure) {
        if let Some(known) = self.failure_mut(host) {
            *known = Some(failure);
        }
    }

    fn failure_mut(&mut self, host: &HostPort) -> Option<&mut Option<ConnectFailure>> {
        let at = self.all.iter().position(|known| known == host)?;
        self.failures.get_mut(at)
    }

    /// Clears all recorded failures. Called when the session connects.
    pub(crate) fn clear_failures(&mut self) {
        self.failures.fill(None);
    }

    /// Returns the most informative failure among all hosts.
    pub(crate) fn failure(&self) -> Option<ConnectFailure> {
        self.failures.iter().copied().max().flatten()
    }

    /// Returns the last failure of each host that has one.
    pub(crate) fn failures(&self) -> Vec<HostConnectFailure> {
        let pairs = self.all.iter().zip(&self.failures);
        pairs
            .filter_map(|(host, failure)| Some(HostConnectFailure { host: host.to_string(), failure: (*failure)? }))
            .collect()
    }

    /// Returns the hosts that closed the connection during their last handshake.
    pub(crate) fn closed_by_server(&self) -> Vec<HostPort> {
        let closes = |failure: &Option<ConnectFailure>| {
            failure.is_some_and(|failure| failure == ConnectFailure::Closed || failure.is_close_reason())
        };
        self.all
            .iter()
            .zip(&self.failures)
            .filter(|(_, failure)| closes(failure))
            .map(|(host, _)| host.clone())
            .collect()
    }

    /// Returns [`HostList::len`] as a `u32`, for dividing durations.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.all.len()).unwrap_or(u32::MAX)
    }

    /// Returns the number of hosts, which is the number of attempts in a round.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns whether `hosts` is this list, in any order. A host may be listed twice.
    pub(crate) fn is_same_as(&self, hosts: &[HostPort]) -> bool {
        let count = |list: &[HostPort], host: &HostPort| list.iter().filter(|listed| *listed == host).count();
        hosts.len() == self.all.len() && hosts.iter().all(|host| count(hosts, host) == count(&self.all, host))
    }

    /// Returns the next host to try.
    pub(crate) fn advance(&mut self) -> HostPort {
        let host = self.all[self.next].clone();
        self.next = (self.next + 1) % self.all.len();
        host
    }

    /// Continues the order after the most recent turn of `host`. Does nothing if `host` is not in the list.
    pub(crate) fn rewind_after(&mut self, host: &HostPort) {
        // Search backwards from the current position, because a host may be listed twice.
        let (next, len) = (self.next, self.all.len());
        if let Some(at) = (next..next + len).rev().find(|at| self.all[at % len] == *host) {
            self.next = (at + 1) % len;
        }
    }

    /// Replaces the hosts (at least one) and returns whether the client must leave its current server.
    ///
    /// If all clients apply the same change, they end up evenly spread with as few moves as possible:
    ///
    /// * If the list grew, a client moves to an added server with the probability that evens the load.
    /// * A client whose server was removed moves to a kept or added server, in the proportion that evens the load.
    /// * All other clients stay.
    pub(crate) fn replace(&mut self, hosts: Vec<HostPort>, current: Option<&HostPort>) -> bool {
        let before = self.all.len();
        let is_current_kept = current.is_none_or(|current| hosts.contains(current));
        let (mut kept, mut added): (Vec<_>, Vec<_>) = hosts.into_iter().partition(|host| self.all.contains(host));
        self.rng.shuffle(&mut kept);
        self.rng.shuffle(&mut added);
        let after = kept.len() + added.len();
        let share_of_added = if after > before {
            1.0
        } else if before == kept.len() {
            0.0
        } else {
            let share_of_kept = kept.len() * (before - after);
            1.0 - share_of_kept as f64 / (after * (before - kept.len())) as f64
        };
        let moves = match current {
            None => false,
            Some(_) if is_current_kept => after > before && self.rng.f64() < 1.0 - before as f64 / after as f64,
            Some(_) => true,
        };
        self.all = Vec::with_capacity(after);
        self.failures = vec![None; after];
        self.next = 0;
        while !(kept.is_empty() && added.is_empty()) {
            // A client that stays orders the hosts uniformly at random, in case it loses its server later.
            let share = if moves { share_of_added } else { added.len() as f64 / (kept.len() + added.len()) as f64 };
            let from_added = !added.is_empty() && (kept.is_empty() || self.rng.f64() < share);
            self.all.extend(if from_added { added.pop() } else { kept.pop() });
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn round_tries_every_host_once_in_seeded_order() {
        let all: Vec<HostPort> = (1..=5).map(|port| HostPort { host: "h".into(), port }).collect();
        let round = |seed| {
            let mut hosts = HostList::new(all.clone(), seed);
            let ports: Vec<u16> = (0..10).map(|_| hosts.advance().port).collect();
            assert_eq!(ports[..5], ports[5..]);
            ports[..5].to_vec()
        };
        let mut sorted = round(1);
        sorted.sort_unstable();
        assert_eq!(sorted, [1, 2, 3, 4, 5]);
        assert_eq!(round(7), round(7));
        assert!((0..20).any(|seed| round(seed) != round(0)));
    }

    /// Applies a new host list to 10,000 clients with different seeds. Returns the number of clients per host and the
    /// number that moved.
    fn rebalanced(before: &[u16], after: &[u16]) -> (Vec<usize>, usize) {
        let host = |port: &u16| HostPort { host: "h".into(), port: *port };
        let mut at = vec![0; after.len()];
        let mut moved = 0;
        for seed in 0..10_000 {
            let mut hosts = HostList::new(before.iter().map(host).collect(), seed);
            let current = hosts.advance();
            let moves = hosts.replace(after.iter().map(host).collect(), Some(&current));
            moved += usize::from(moves);
            let current = if moves { hosts.advance() } else { current };
            at[after.iter().position(|port| *port == current.port).unwrap()] += 1;
        }
        (at, moved)
    }

    #[test]
    fn new_list_rebalances_clients_with_minimal_moves() {
        let even = |at: &[usize], hosts: usize| at.iter().all(|count| count.abs_diff(10_000 / hosts) < 250);
        let (at, moved) = rebalanced(&[1, 2, 3], &[1, 2, 3, 4, 5]);
        assert!(even(&at, 5) && moved.abs_diff(4000) < 250, "two more: {at:?}, {moved}");
        let (at, moved) = rebalanced(&[1, 2, 3, 4, 5], &[3, 4, 5]);
        assert!(even(&at, 3) && moved.abs_diff(4000) < 250, "two less: {at:?}, {moved}");
        let (at, moved) = rebalanced(&[1, 2, 3, 4, 5], &[4, 5, 6]);
        assert!(even(&at, 3) && moved.abs_diff(6000) < 250, "three replaced by one: {at:?}, {moved}");
        let (at, moved) = rebalanced(&[1, 2, 3], &[4, 5, 6]);
        assert!(even(&at, 3) && moved == 10_000, "all replaced: {at:?}, {moved}");
        let (at, moved) = rebalanced(&[1, 2, 3], &[3, 2, 1]);
        assert!(even(&at, 3) && moved == 0, "the same: {at:?}, {moved}");
    }

    #[test]
    fn every_host_of_a_new_list_is_tried() {
        let host = |port: u16| HostPort { host: "h".into(), port };
        for seed in 0..50 {
            for current in [None, Some(host(1)), Some(host(9))] {
                let mut hosts = HostList::new(vec![host(1), host(9)], seed);
                hosts.advance();
                let moves = hosts.replace(vec![host(1), host(2), host(3)], current.as_ref());
                assert!(!moves || current.is_some());
                let mut ports: Vec<u16> = (0..3).map(|_| hosts.advance().port).collect();
                ports.sort_unstable();
                assert_eq!((ports, hosts.len()), (vec![1, 2, 3], 3));
            }
        }
    }
}
