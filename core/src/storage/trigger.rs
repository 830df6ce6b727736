//! Decides when to roll the transaction log and take a snapshot. Performs no I/O, and its randomness comes from a seed.

use rand_pcg::Pcg32;
use rand_pcg::rand_core::{Rng, SeedableRng};

/// Limits that determine how often the log is rolled and a snapshot is taken.
#[derive(Debug, Clone)]
pub struct SnapshotPolicy {
    /// Maximum number of transactions between two snapshots (`snapCount`).
    pub max_txns: u64,
    /// Maximum number of log bytes between two snapshots (`snapSizeLimitInKb`), or `None` for no limit.
    pub max_log_bytes: Option<u64>,
    /// Size in bytes above which a log file is rolled without a snapshot (`txnLogSizeLimitInKb`), or `None` for no
    /// limit.
    pub max_file_bytes: Option<u64>,
}

impl Default for SnapshotPolicy {
    /// Returns ZooKeeper's defaults: 100,000 transactions, 4 GiB of log, and no limit on the size of a log file.
    fn default() -> Self {
        SnapshotPolicy { max_txns: 100_000, max_log_bytes: Some(4 << 30), max_file_bytes: None }
    }
}

/// The action that is due after a log sync. A greater action includes the lesser ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogRollOrSnapshotAction {
    /// No action is due.
    No,
    /// Start a new log file.
    Roll,
    /// Start a new log file and take a snapshot.
    RollAndSnapshot,
}

/// Counts logged transactions and bytes to decide when a snapshot is due.
///
/// Each threshold is chosen at random between half of its limit and the full limit. All members log the same
/// transactions, and the jitter keeps them from taking snapshots at the same time.
#[derive(Debug)]
pub struct SnapshotTrigger {
    policy: SnapshotPolicy,
    rng: Pcg32,
    txns: u64,
    log_bytes: u64,
    txn_threshold: u64,
    log_bytes_threshold: u64,
}

impl SnapshotTrigger {
    /// Creates a trigger. Each member of an ensemble should use a different `seed`.
    pub fn new(policy: SnapshotPolicy, seed: u64) -> Self {
        let mut trigger = SnapshotTrigger {
            policy,
            rng: Pcg32::seed_from_u64(seed),
            txns: 0,
            log_bytes: 0,
            txn_threshold: 0,
            log_bytes_threshold: 0,
        };
        trigger.reset();
        trigger
    }

    /// Records a log sync of `txns` transactions and `bytes` bytes, after which the log file is `file_bytes` long.
    ///
    /// Resets the counters when it reports that a snapshot is due. The caller must check whether the previous snapshot
    /// is still being written.
    pub fn record_sync(&mut self, txns: u64, bytes: u64, file_bytes: u64) -> LogRollOrSnapshotAction {
        self.txns += txns;
        self.log_bytes += bytes;
        if self.txns > self.txn_threshold || self.log_bytes > self.log_bytes_threshold {
            self.reset();
            return LogRollOrSnapshotAction::RollAndSnapshot;
        }
        match self.policy.max_file_bytes {
            Some(limit) if file_bytes > limit => LogRollOrSnapshotAction::Roll,
            _ => LogRollOrSnapshotAction::No,
        }
    }

    /// Resets the counters and picks new thresholds. Call this after a snapshot that was taken for another reason.
    pub fn reset(&mut self) {
        (self.txns, self.log_bytes) = (0, 0);
        self.txn_threshold = self.random_threshold(self.policy.max_txns);
        self.log_bytes_threshold = match self.policy.max_log_bytes {
            Some(limit) => self.random_threshold(limit),
            None => u64::MAX,
        };
    }

    fn random_threshold(&mut self, limit: u64) -> u64 {
        let half = limit / 2;
        half + self.rng.next_u64() % half.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn intervals(policy: SnapshotPolicy, seed: u64) -> Vec<u64> {
        let mut trigger = SnapshotTrigger::new(policy, seed);
        let mut intervals = vec![0];
        while intervals.len() < 50 {
            let due = trigger.record_sync(1, 100, 0);
            if let Some(last) = intervals.last_mut() {
                *last += 1;
            }
            if due == LogRollOrSnapshotAction::RollAndSnapshot {
                intervals.push(0);
            }
        }
        intervals.pop();
        intervals
    }

    #[test]
    fn intervals_are_seeded_and_between_half_and_full_limit() {
        let policy = SnapshotPolicy { max_txns: 1000, max_log_bytes: None, max_file_bytes: None };
        let first = intervals(policy.clone(), 1);
        assert!(first.iter().all(|interval| (501..=1000).contains(interval)), "{first:?}");
        assert!(first.iter().collect::<std::collections::BTreeSet<_>>().len() > 10);
        assert_eq!(first, intervals(policy.clone(), 1));
        assert_ne!(first, intervals(policy, 2));
    }

    #[test]
    fn log_size_triggers_a_snapshot_and_file_size_triggers_a_roll() {
        let policy = SnapshotPolicy { max_txns: 1_000_000, max_log_bytes: Some(10_000), max_file_bytes: Some(500) };
        assert!(intervals(policy.clone(), 3).iter().all(|interval| (51..=100).contains(interval)));
        let mut trigger = SnapshotTrigger::new(policy, 3);
        assert_eq!(trigger.record_sync(1, 100, 500), LogRollOrSnapshotAction::No);
        assert_eq!(trigger.record_sync(1, 100, 501), LogRollOrSnapshotAction::Roll);
    }
}
