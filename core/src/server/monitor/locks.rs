//! Finds the locks whose holder keeps waiters blocked, for the member report.
//!
//! The tree does not record when a contender became the holder, and its creation time includes its own wait. So the
//! holders are sampled, and the time counts from the first sample that saw the holder with waiters.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::report::{describe_clients, session_only};
use crate::inspect::activity::{ActivityReportClientInfo, ContendedLockStatus, STUCK_LOCK_MS};
use crate::inspect::recipes::{LockMode, kazoo_semaphore_path};
use crate::server::ServerContext;
use crate::state::tree::{DataTree, NodeKind, NodeRef};
use crate::wire::{Zxid, path};

/// The number of contenders that a sample examines before it leaves the remaining locks to the next sample.
const SAMPLE_BUDGET: usize = 1024;
/// The maximum number of contended locks that are tracked, and that are reported.
const MAX_TRACKED: usize = 4096;
const MAX_REPORTED: usize = 20;
/// The maximum number of a lock's children that are examined to find durable contenders.
const MAX_EXAMINED_CHILDREN: usize = 256;
/// Locks with longer paths are not reported.
const MAX_PATH_BYTES: usize = 1024;
/// How long the address of a holder is cached, in milliseconds. The holder may reconnect meanwhile.
const ADDRESS_CACHE_MS: u64 = 10_000;

/// Samples the holders of the locks that have waiters, to find the locks that one holder has blocked for too long.
#[derive(Default)]
pub(super) struct ContendedLockSampler {
    /// The holder of each contended lock: the creation zxid of its znode, and the monotonic time in milliseconds at
    /// which it was first seen. The key is the lock's key in [`DataTree::wait_queues`].
    holders: BTreeMap<u32, (Zxid, u64)>,
    /// The key in `DataTree::wait_queues` at which the next sample starts.
    cursor: u32,
    /// The cached client details of the reported holders, by session. They expire at the monotonic time
    /// `clients_expire_ms`.
    clients: BTreeMap<i64, ActivityReportClientInfo>,
    clients_expire_ms: u64,
}

/// The current holder of a lock: the creation zxid and the session of the first znode in the lock's wait queue.
struct LockHolderSummary {
    czxid: Zxid,
    session: i64,
    /// The number of contenders that hold the lock. Readers hold it together.
    holders: usize,
}

impl ContendedLockSampler {
    /// Samples the holders, and returns the stuck locks. A lock is stuck if one holder has blocked its waiters for at
    /// least `STUCK_LOCK_MS`. Call this once per second.
    pub(super) fn update(&mut self, context: &ServerContext, now_ms: u64) -> Vec<ContendedLockStatus> {
        let stuck = {
            let tree = context.shared.tree();
            self.sample(&tree, now_ms);
            self.stuck_locks(&tree, now_ms)
        };
        let is_stale = |session: &i64| now_ms >= self.clients_expire_ms || !self.clients.contains_key(session);
        if stuck.iter().any(|(session, _)| is_stale(session)) {
            self.clients = describe_clients(context, stuck.iter().map(|(session, _)| *session));
            self.clients_expire_ms = now_ms + ADDRESS_CACHE_MS;
        }
        let details = |session: i64| self.clients.get(&session).cloned().unwrap_or_default();
        stuck.into_iter().map(|(session, lock)| ContendedLockStatus { holder: details(session), ..lock }).collect()
    }

    fn sample(&mut self, tree: &DataTree, now_ms: u64) {
        let (from, mut budget, mut seen) = (std::mem::take(&mut self.cursor), SAMPLE_BUDGET, Vec::new());
        for (key, _) in tree.wait_queues(from) {
            if budget == 0 {
                self.cursor = key;
                break;
            }
            let had_full_budget = budget == SAMPLE_BUDGET;
            if let Some(front) = queue_front(tree, key, &mut budget) {
                let known = self.holders.get(&key).filter(|(czxid, _)| *czxid == front.czxid);
                seen.push((key, known.copied().unwrap_or((front.czxid, now_ms))));
            } else if budget == 0 && !had_full_budget {
                // The budget may have run out among this lock's readers, so start the next sample with it.
                self.cursor = key;
                break;
            }
        }
        let until = if self.cursor == 0 { u32::MAX } else { self.cursor };
        self.holders.retain(|key, _| !(from..until).contains(key));
        seen.truncate(MAX_TRACKED - self.holders.len());
        self.holders.extend(seen);
    }

    /// Returns the most recently stuck locks, each with its holder's session.
    fn stuck_locks(&self, tree: &DataTree, now_ms: u64) -> Vec<(i64, ContendedLockStatus)> {
        let mut old: Vec<_> =
            self.holders.iter().filter(|(_, (_, since_ms))| now_ms >= since_ms + STUCK_LOCK_MS).collect();
        old.sort_by_key(|(_, (_, since_ms))| Reverse(*since_ms));
        let mut budget = SAMPLE_BUDGET;
        // An entry can be several samples old, so compare it with the tree again.
        let locks = old.into_iter().take(SAMPLE_BUDGET).filter_map(|(&key, &(czxid, since_ms))| {
            let (_, lock) = tree.wait_queues(key).next().filter(|(found, _)| *found == key)?;
            let front = queue_front(tree, key, &mut budget).filter(|front| front.czxid == czxid)?;
            let contenders = tree.wait_queue_len(key)?;
            let path =
                lock.path_up_to(MAX_PATH_BYTES).filter(|path| has_ephemeral_holder(tree, path, lock, contenders))?;
            let holder = session_only(front.session);
            let waiters = contenders.saturating_sub(front.holders) as u64;
            Some((front.session, ContendedLockStatus { path, holder, held_ms: now_ms - since_ms, waiters }))
        });
        locks.take(MAX_REPORTED).collect()
    }
}

/// Returns the holders of the wait queue `key`, or `None` if it is not a lock or has no waiters. Subtracts the examined
/// contenders from `budget`, and gives up on a run of readers that exceeds it.
fn queue_front(tree: &DataTree, key: u32, budget: &mut usize) -> Option<LockHolderSummary> {
    let mut queue = tree.wait_queue(key);
    let (name, first) = queue.next()?;
    *budget = budget.saturating_sub(1);
    let (stat, mut holders) = (first.stat(), 1);
    if LockMode::of_contender(name)? == LockMode::Shared {
        while LockMode::of_contender(queue.next()?.0)? == LockMode::Shared {
            *budget = budget.checked_sub(1)?;
            holders += 1;
        }
    } else {
        // A Curator writer that also holds the read lock has two znodes with the same sequence number.
        let (next_name, next) = queue.next()?;
        let sequence = |name: &str| name.as_bytes().last_chunk::<10>().copied();
        if next.stat().ephemeral_owner == stat.ephemeral_owner
            && sequence(next_name) == sequence(name)
            && LockMode::of_contender(next_name) == Some(LockMode::Shared)
        {
            holders += 1;
            queue.next()?;
        }
    }
    Some(LockHolderSummary { czxid: stat.czxid, session: stat.ephemeral_owner, holders })
}

/// Returns whether `lock` may be reported, because its first ephemeral child is really the holder. In the internal lock
/// of a semaphore, that child only waits for a lease. The holder of a durable lock is a persistent znode. Only
/// `MAX_EXAMINED_CHILDREN` children are examined for one, so a larger lock is reported only if all its children are
/// among the ephemeral `contenders`.
fn has_ephemeral_holder(tree: &DataTree, path: &str, lock: NodeRef<'_>, contenders: usize) -> bool {
    let is_in_semaphore = kazoo_semaphore_path(path).is_some()
        || (path::name(path) == "locks" && tree.node(&path::join(path::parent(path), "leases")).is_some());
    let mut children = lock.children().zip(lock.child_kinds()).take(MAX_EXAMINED_CHILDREN);
    !is_in_semaphore
        && (lock.child_count() <= MAX_EXAMINED_CHILDREN || lock.child_count() == contenders)
        && children.all(|(name, kind)| matches!(kind, NodeKind::Ephemeral(_)) || !is_contender(name))
}

/// Returns whether a lock's child is a contender, as opposed to a nested lock or another znode of the application.
fn is_contender(name: &str) -> bool {
    let is_sequential = name.as_bytes().last_chunk::<10>().is_some_and(|end| end.iter().all(u8::is_ascii_digit));
    is_sequential || LockMode::of_contender(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::TreeLoader;
    use crate::wire::StatPersisted;
    use crate::wire::txn::{Txn, TxnHeader};

    /// Returns a tree with these parents and contenders. Contender `n` belongs to session `n`, and has zxid `n`.
    fn tree(parents: &[(String, Vec<(&str, i64)>)]) -> DataTree {
        let mut loader = TreeLoader::new(0);
        loader.node("", None, -1, StatPersisted::default()).unwrap();
        for (parent, contenders) in parents {
            loader.node(parent, None, -1, StatPersisted::default()).unwrap();
            for &(marker, number) in contenders {
                let stat = StatPersisted { czxid: Zxid(number), ephemeral_owner: number, ..StatPersisted::default() };
                loader.node(&format!("{parent}/_c_{number:032x}-{marker}{number:010}"), None, -1, stat).unwrap();
            }
        }
        loader.finish(Zxid(100)).unwrap()
    }

    /// Takes a sample, and returns the path, session, time held and waiters of each stuck lock.
    fn stuck(monitor: &mut ContendedLockSampler, tree: &DataTree, now_ms: u64) -> Vec<(String, i64, u64, u64)> {
        monitor.sample(tree, now_ms);
        let locks = monitor.stuck_locks(tree, now_ms).into_iter();
        locks.map(|(session, lock)| (lock.path, session, lock.held_ms, lock.waiters)).collect()
    }

    /// Returns the locks that are stuck if `tree` does not change for six seconds.
    fn stuck_after_six_seconds(tree: &DataTree) -> Vec<(String, i64, u64, u64)> {
        let mut monitor = ContendedLockSampler::default();
        monitor.sample(tree, 0);
        stuck(&mut monitor, tree, 6000)
    }

    #[test]
    fn lock_with_an_overlong_path_is_not_reported() {
        for (length, reported) in [(MAX_PATH_BYTES, 1), (MAX_PATH_BYTES + 1, 0)] {
            let lock = (format!("/a/{}", "b".repeat(length - 3)), vec![("lock-", 1), ("lock-", 2)]);
            assert_eq!(stuck_after_six_seconds(&tree(&[("/a".to_owned(), Vec::new()), lock])).len(), reported);
        }
    }

    #[test]
    fn time_counts_from_the_last_change_of_holder() {
        let queue = |first: i64| tree(&[("/a".to_owned(), (first..=4).rev().map(|n| ("lock-", n)).collect())]);
        let mut monitor = ContendedLockSampler::default();
        for (first, now_ms) in [(1, 0), (2, 4000), (2, 8000)] {
            assert_eq!(stuck(&mut monitor, &queue(first), now_ms), []);
        }
        assert_eq!(stuck(&mut monitor, &queue(2), 9000), [("/a".to_owned(), 2, 5000, 2)]);
        assert!(stuck(&mut monitor, &queue(4), 10_000).is_empty() && monitor.holders.is_empty());
    }

    #[test]
    fn waiters_that_leave_are_no_longer_counted() {
        let mut tree = tree(&[("/a".to_owned(), (1..=3).map(|n| ("lock-", n)).collect())]);
        for (number, expected) in [(3, vec![("/a".to_owned(), 1, 6000, 1)]), (2, vec![])] {
            let txn = Txn::Delete { path: format!("/a/_c_{number:032x}-lock-{number:010}") };
            let header = TxnHeader { zxid: Zxid(104 - number), kind: txn.kind().code(), ..TxnHeader::default() };
            tree.apply(&header, &txn, &mut Vec::new());
            assert_eq!(stuck_after_six_seconds(&tree), expected);
        }
        assert_eq!(tree.wait_queues(0).count(), 0);
    }

    #[test]
    fn elections_semaphores_and_readers_without_a_writer_are_not_stuck() {
        let parents = [
            ("/election", vec![("latch-", 1), ("latch-", 2)]),
            ("/leases", vec![("lease-", 1), ("lease-", 2)]),
            ("/locks", vec![("lock-", 1), ("lock-", 2)]),
            ("/readers", vec![("__READ__", 1), ("__READ__", 2)]),
            ("/writer", vec![("__READ__", 1), ("__READ__", 2), ("__WRIT__", 3)]),
        ];
        let tree = tree(&parents.map(|(path, it)| (path.to_owned(), it)));
        assert_eq!(stuck_after_six_seconds(&tree), [("/writer".to_owned(), 1, 6000, 1)]);
    }

    #[test]
    fn samples_are_bounded_and_together_cover_all_queues() {
        let queue = |n: usize, marker| (format!("/{n}"), vec![(marker, 1), (marker, 2)]);
        let parents = (0..SAMPLE_BUDGET).map(|n| queue(n, "latch-")).chain([queue(9999, "lock-")]);
        let (tree, mut monitor) = (tree(&parents.collect::<Vec<_>>()), ContendedLockSampler::default());
        monitor.sample(&tree, 0);
        monitor.sample(&tree, 1000);
        assert_eq!(stuck(&mut monitor, &tree, 7000), [("/9999".to_owned(), 1, 6000, 1)]);
    }

    /// Returns a tree with the lock `/a`, whose contenders were created in this order. Each has a marker, a sequence
    /// number and a session.
    fn read_write_lock(contenders: &[(&str, i64, i64)]) -> DataTree {
        let mut loader = TreeLoader::new(0);
        for path in ["", "/a"] {
            loader.node(path, None, -1, StatPersisted::default()).unwrap();
        }
        for (zxid, &(marker, sequence, session)) in (1..).zip(contenders) {
            let stat = StatPersisted { czxid: Zxid(zxid), ephemeral_owner: session, ..StatPersisted::default() };
            loader.node(&format!("/a/_c_{zxid:032x}-{marker}{sequence:010}"), None, -1, stat).unwrap();
        }
        loader.finish(Zxid(100)).unwrap()
    }

    /// Regression test: after a downgrade, the report named a waiter as the holder, and advised ending its session.
    #[test]
    fn downgraded_writer_is_still_the_holder() {
        let tree = read_write_lock(&[("__WRIT__", 2, 20), ("__READ__", 1, 10)]);
        assert_eq!(stuck_after_six_seconds(&tree), [("/a".to_owned(), 10, 6000, 1)]);
    }

    /// Regression test: a Curator writer that also held the read lock counted as its own waiter.
    #[test]
    fn writer_that_also_reads_is_not_its_own_waiter() {
        let contenders = [("__WRIT__", 1, 10), ("__READ__", 1, 10), ("__WRIT__", 3, 30)];
        for (count, expected) in [(2, vec![]), (3, vec![("/a".to_owned(), 10, 6000, 1)])] {
            assert_eq!(stuck_after_six_seconds(&read_write_lock(&contenders[..count])), expected);
        }
    }

    /// Regression test: a lock was never reported while another lock, or any other persistent znode, was below it.
    #[test]
    fn other_children_neither_hide_a_lock_nor_count_as_waiters() {
        let stuck_beside = |child: &str| {
            let parents = [("/a".to_owned(), vec![("lock-", 1), ("lock-", 2)]), (format!("/a/{child}"), vec![])];
            stuck_after_six_seconds(&tree(&parents))
        };
        assert_eq!(stuck_beside("42"), [("/a".to_owned(), 1, 6000, 1)]);
        assert_eq!(stuck_beside("lock-0000000000"), [], "a durable contender may be the holder");
    }

    /// Regression test: if a sample's budget ran out among the readers of a lock, every sample skipped that lock.
    #[test]
    fn readers_at_the_end_of_the_budget_are_left_to_the_next_sample() {
        let latches = (1..SAMPLE_BUDGET).map(|n| (format!("/{n}"), vec![("latch-", 1), ("latch-", 2)]));
        let lock = ("/a".to_owned(), vec![("__READ__", 1), ("__READ__", 2), ("__WRIT__", 3)]);
        let (tree, mut monitor) = (tree(&latches.chain([lock]).collect::<Vec<_>>()), ContendedLockSampler::default());
        monitor.sample(&tree, 0);
        monitor.sample(&tree, 1000);
        assert_eq!(stuck(&mut monitor, &tree, 7000), [("/a".to_owned(), 1, 6000, 1)]);
    }

    /// Regression test: other children counted as waiters if at least 256 contenders had been created before them.
    #[test]
    fn large_lock_is_reported_only_if_all_its_children_are_contenders() {
        for (contenders, others, waiters) in [(2, 254, Some(1)), (2, 255, None), (300, 0, Some(299)), (300, 50, None)] {
            let nested = (0..others).map(|n| (format!("/a/{n}"), vec![]));
            let lock = [("/a".to_owned(), (1..=contenders).map(|n| ("lock-", n)).collect())];
            let stuck = stuck_after_six_seconds(&tree(&lock.into_iter().chain(nested).collect::<Vec<_>>()));
            assert_eq!(stuck.first().map(|lock| lock.3), waiters, "{contenders} contenders, {others} others");
        }
    }
}
