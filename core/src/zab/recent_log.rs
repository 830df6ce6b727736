//! The in-memory tail of the transaction log, called the window. It holds uncommitted transactions, plus recent
//! committed ones for DIFF syncs. Used in every role.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::wire::Zxid;

/// One transaction in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The transaction's zxid.
    pub zxid: Zxid,
    /// The serialized transaction, opaque to Zab.
    pub payload: Bytes,
}

/// The number of bytes at the start of a payload that identify a transaction: the session, request number, zxid, time
/// and type. The rest can differ between members, because ZooKeeper encodes it again before logging it.
const FINGERPRINT_BYTES: usize = 32;

/// The payload length in bytes above which the server gives a transaction an allocation of its own.
const MAX_SHARED_PAYLOAD_BYTES: usize = 64 * 1024;

impl LogEntry {
    /// Estimates the memory that the payload occupies. Allocators such as jemalloc round a large allocation up to one
    /// of four sizes per power of two.
    fn allocated_bytes(&self) -> usize {
        let length = self.payload.len();
        if length > MAX_SHARED_PAYLOAD_BYTES { length.next_multiple_of(1 << (length.ilog2() - 2)) } else { length }
    }

    /// Returns the bytes that distinguish this transaction from one with the same zxid in another history.
    pub(super) fn fingerprint(&self) -> Bytes {
        self.payload.slice(..self.payload.len().min(FINGERPRINT_BYTES))
    }
}

/// The in-memory tail (window) of the transaction log. Only entries already delivered to the caller are evicted.
#[derive(Debug)]
pub struct InMemoryTxnLogTail {
    /// The zxid just before the first entry.
    base: Zxid,
    entries: VecDeque<LogEntry>,
    bytes: usize,
    /// The last zxid that was delivered to the caller as committed, or was already in the caller's state at startup.
    delivered: Zxid,
    /// The last zxid known to be committed. May be lower than `delivered` after a restart.
    committed: Zxid,
    /// Entries after this zxid must still be sent to a learner. They are kept beyond `max_entries`, but not beyond
    /// `max_bytes`.
    retain_after: Zxid,
    max_entries: usize,
    max_bytes: usize,
}

/// Value of `retain_after` when no learner needs any entry.
const RETAIN_NOTHING: Zxid = Zxid(i64::MAX);

impl InMemoryTxnLogTail {
    /// Creates a window from transactions that have all been applied. `entries` must follow `base` without gaps.
    pub fn new(base: Zxid, entries: Vec<LogEntry>, max_entries: usize, max_bytes: usize) -> Self {
        let delivered = entries.last().map_or(base, |entry| entry.zxid);
        let bytes = entries.iter().map(LogEntry::allocated_bytes).sum();
        let entries = entries.into();
        let (committed, retain_after) = (Zxid::ZERO, RETAIN_NOTHING);
        let mut log =
            InMemoryTxnLogTail { base, entries, bytes, delivered, committed, retain_after, max_entries, max_bytes };
        log.trim();
        log
    }

    /// Returns the zxid of the last transaction in the log.
    pub fn last(&self) -> Zxid {
        self.entries.back().map_or(self.base, |entry| entry.zxid)
    }

    /// Returns the zxid just before the window: the oldest position from which a learner can be synced from memory.
    pub fn base(&self) -> Zxid {
        self.base
    }

    /// Returns the last zxid that the caller's state includes.
    pub fn delivered(&self) -> Zxid {
        self.delivered
    }

    /// Returns the last zxid known to be committed.
    pub fn committed(&self) -> Zxid {
        self.committed
    }

    /// Records that the recovered log is committed up to `zxid`, according to a record from before the restart.
    pub fn assume_committed(&mut self, zxid: Zxid) {
        self.committed = self.committed.max(zxid.min(self.delivered));
    }

    /// Returns the last zxid that the recovered log itself proves to be committed.
    ///
    /// Only a standalone server writes in epoch 0, and it commits everything that it logs. A transaction of a later
    /// epoch exists only if that epoch's leader had committed all transactions before it.
    pub(super) fn provably_committed(&self) -> Zxid {
        match self.last().epoch() {
            0 => self.last(),
            epoch => self.at_or_before(Zxid::new(epoch - 1, u32::MAX)).unwrap_or(Zxid::ZERO),
        }
    }

    /// Returns the fingerprint of the transaction `zxid`, if it is in the window.
    pub(super) fn fingerprint(&self, zxid: Zxid) -> Option<Bytes> {
        let entry = self.entries.get(self.index_after(zxid).checked_sub(1)?)?;
        (entry.zxid == zxid).then(|| entry.fingerprint())
    }

    /// Retains the entries after `zxid` for a learner, beyond the entry limit but within the byte limit. `None` ends
    /// the retention.
    pub(super) fn keep_after(&mut self, zxid: Option<Zxid>) {
        self.retain_after = zxid.unwrap_or(RETAIN_NOTHING);
    }

    /// Returns whether `zxid` is the base or an entry of the window.
    pub fn contains(&self, zxid: Zxid) -> bool {
        zxid == self.base || self.at_or_before(zxid) == Some(zxid)
    }

    /// Returns the zxid of the newest entry at or before `zxid`, or the base if there is no such entry. Returns `None`
    /// if `zxid` is below the base.
    pub fn at_or_before(&self, zxid: Zxid) -> Option<Zxid> {
        match self.index_after(zxid) {
            0 => (self.base <= zxid).then_some(self.base),
            index => self.entries.get(index - 1).map(|entry| entry.zxid),
        }
    }

    /// Returns the entries after `zxid`, in order.
    pub fn after(&self, zxid: Zxid) -> impl DoubleEndedIterator<Item = &LogEntry> {
        self.entries.range(self.index_after(zxid)..)
    }

    /// Appends a transaction. It must be the next in the last entry's epoch, or the first of a later epoch.
    pub fn push(&mut self, entry: LogEntry) {
        debug_assert!(follows(self.last(), entry.zxid), "{} after {}", entry.zxid, self.last());
        self.bytes += entry.allocated_bytes();
        self.entries.push_back(entry);
    }

    /// Removes all entries after `zxid`.
    pub fn truncate(&mut self, zxid: Zxid) {
        let keep = self.index_after(zxid);
        self.bytes -= self.entries.drain(keep..).map(|entry| entry.allocated_bytes()).sum::<usize>();
        // Truncating below the base empties the window, and the log then ends at `zxid`.
        self.base = self.base.min(zxid);
        self.delivered = self.delivered.min(zxid);
    }

    /// Empties the window after the state was replaced by a snapshot that ends at `zxid`.
    pub fn reset(&mut self, zxid: Zxid) {
        self.entries.clear();
        self.bytes = 0;
        (self.base, self.delivered, self.committed) = (zxid, zxid, self.committed.min(zxid));
    }

    /// Marks the log as committed up to `zxid` and calls `deliver`, in order, for each committed entry not yet
    /// delivered.
    pub fn commit(&mut self, zxid: Zxid, deliver: impl FnMut(LogEntry)) {
        let through = zxid.min(self.last());
        self.committed = self.committed.max(through);
        self.after(self.delivered).take_while(|entry| entry.zxid <= through).cloned().for_each(deliver);
        self.delivered = self.delivered.max(through);
        self.trim();
    }

    fn trim(&mut self) {
        loop {
            let evictable_through = match (self.bytes > self.max_bytes, self.entries.len() > self.max_entries) {
                (true, _) => self.delivered,
                (false, true) => self.delivered.min(self.retain_after),
                (false, false) => return,
            };
            let Some(entry) = self.entries.pop_front_if(|entry| entry.zxid <= evictable_through) else { return };
            self.bytes -= entry.allocated_bytes();
            self.base = entry.zxid;
        }
    }

    fn index_after(&self, zxid: Zxid) -> usize {
        // Fast path: zxids within an epoch are contiguous, so an index in the newest epoch can be computed from the
        // end.
        let last = self.last();
        if zxid.epoch() == last.epoch() && (self.base..=last).contains(&zxid) {
            let index = self.entries.len().saturating_sub((last.0 - zxid.0) as usize);
            if index > 0 && self.entries[index - 1].zxid == zxid {
                return index;
            }
        }
        self.entries.partition_point(|entry| entry.zxid <= zxid)
    }
}

/// Returns whether `next` directly follows `last`: it is the next zxid of the same epoch, or the first of a later
/// epoch.
pub(super) fn follows(last: Zxid, next: Zxid) -> bool {
    next == last.next() || (next.epoch() > last.epoch() && next.counter() == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(epoch: u32, counter: u32) -> LogEntry {
        LogEntry { zxid: Zxid::new(epoch, counter), payload: Bytes::from_static(b"ten bytes!") }
    }

    fn log(entries: Vec<LogEntry>) -> InMemoryTxnLogTail {
        InMemoryTxnLogTail::new(Zxid::new(1, 1), entries, 3, 1000)
    }

    #[test]
    fn follows_rejects_gaps() {
        let last = Zxid::new(1, 7);
        assert!(follows(last, Zxid::new(1, 8)) && follows(last, Zxid::new(3, 1)));
        for wrong in [Zxid::new(1, 7), Zxid::new(1, 9), Zxid::new(2, 2), Zxid::new(2, 0), Zxid::new(0, 1)] {
            assert!(!follows(last, wrong), "{wrong}");
        }
    }

    #[test]
    fn only_delivered_entries_are_evicted() {
        let mut log = log(vec![entry(1, 2)]);
        for counter in 3..9 {
            log.push(entry(1, counter));
        }
        assert_eq!(
            (log.base(), log.after(log.base()).count()),
            (Zxid::new(1, 1), 7),
            "undelivered entries are not evicted"
        );
        let mut fresh = Vec::new();
        log.commit(Zxid::new(1, 6), |entry| fresh.push(entry));
        assert_eq!(fresh.first().map(|entry| entry.zxid), Some(Zxid::new(1, 3)));
        assert_eq!((fresh.len(), log.base(), log.delivered()), (4, Zxid::new(1, 5), Zxid::new(1, 6)));
        log.commit(Zxid::new(1, 6), |_| panic!("nothing is delivered twice"));
    }

    #[test]
    fn the_window_is_bounded_by_bytes_too() {
        let mut log = InMemoryTxnLogTail::new(Zxid::ZERO, Vec::new(), 100, 25);
        for counter in 1..5 {
            log.push(entry(1, counter));
            log.commit(Zxid::new(1, counter), drop);
        }
        assert_eq!(log.after(Zxid::ZERO).count(), 2);
    }

    #[test]
    fn large_entries_count_with_their_allocated_size() {
        let payload = Bytes::from(vec![0; 650 << 10]);
        let entries = (1..5).map(|counter| LogEntry { zxid: Zxid::new(1, counter), payload: payload.clone() });
        let log = InMemoryTxnLogTail::new(Zxid::ZERO, entries.collect(), 100, 3 * (768 << 10) - 1);
        assert_eq!(log.after(Zxid::ZERO).count(), 2);
    }

    /// The window retains entries that a learner still needs, so that a learner that is only slightly behind causes no
    /// read of the on-disk log.
    #[test]
    fn entries_needed_by_a_learner_are_retained_up_to_the_byte_limit() {
        let mut log = InMemoryTxnLogTail::new(Zxid::ZERO, Vec::new(), 1, 45);
        for counter in 1..4 {
            log.push(entry(1, counter));
        }
        log.keep_after(Some(Zxid::new(1, 1)));
        log.commit(Zxid::new(1, 3), drop);
        assert_eq!(log.base(), Zxid::new(1, 1));
        for counter in 4..8 {
            log.push(entry(1, counter));
            log.commit(Zxid::new(1, counter), drop);
        }
        assert_eq!(log.base(), Zxid::new(1, 3), "the byte limit still applies");
        log.keep_after(None);
        log.commit(Zxid::new(1, 7), drop);
        assert_eq!(log.base(), Zxid::new(1, 6));
    }

    #[test]
    fn truncating_below_the_base_empties_the_window() {
        let mut log = log(vec![entry(1, 2), entry(1, 3)]);
        log.truncate(Zxid::new(1, 2));
        assert_eq!((log.last(), log.delivered()), (Zxid::new(1, 2), Zxid::new(1, 2)));
        log.truncate(Zxid::ZERO);
        assert_eq!((log.last(), log.base(), log.delivered()), (Zxid::ZERO, Zxid::ZERO, Zxid::ZERO));
    }

    #[test]
    fn positions_are_found_within_the_window_only() {
        let log = log(vec![entry(1, 2), entry(1, 3), entry(4, 1)]);
        assert!(log.contains(Zxid::new(1, 1)) && log.contains(Zxid::new(4, 1)) && !log.contains(Zxid::new(1, 4)));
        assert_eq!(log.at_or_before(Zxid::new(3, 9)), Some(Zxid::new(1, 3)));
        assert_eq!(log.at_or_before(Zxid::new(1, 0)), None);
    }
}
