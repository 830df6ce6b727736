//! A member's simulated disk. Writes become durable in order, and a crash loses a suffix of the unsynced writes.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::zab::{
    DiskWriteSeq, InMemoryTxnLogTail, LogEntry, RecoveredZabState, ZabConfig, ZabDiskWrite, ZabEpochState,
};

use super::consensus_bugs::ConsensusSimBug;

/// A transaction: its zxid and its payload.
pub type SimEncodedTxn = (Zxid, Bytes);

/// The disk contents that survive a crash.
#[derive(Clone, Debug, Default)]
struct SimDiskDurableState {
    accepted: u32,
    current: u32,
    /// The snapshot, represented by the transactions that it contains.
    snapshot: Vec<SimEncodedTxn>,
    log: Vec<SimEncodedTxn>,
    /// True if the member knows that it may have lost data.
    is_lost: bool,
}

impl SimDiskDurableState {
    fn last(&self) -> Zxid {
        self.log.last().or(self.snapshot.last()).map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// Returns true if this state has the same epochs and last zxid as `found`.
    fn matches(&self, found: SimRecoveredEpochsAndZxid) -> bool {
        let found = (found.accepted.unwrap_or(0), found.current.unwrap_or(0), found.last);
        !self.is_lost && found == (self.accepted, self.current, self.last())
    }

    fn truncate(&mut self, to: Zxid) {
        self.log.retain(|(zxid, _)| *zxid <= to);
    }

    /// Returns the snapshot's last zxid. The log cannot be truncated below it.
    fn oldest_state(&self) -> Zxid {
        self.snapshot.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }
}

/// The epochs and last zxid that the real storage code recovers from a member's files after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SimRecoveredEpochsAndZxid {
    /// The epoch in the `acceptedEpoch` file, if it exists.
    pub accepted: Option<u32>,
    /// The epoch in the `currentEpoch` file, if it exists.
    pub current: Option<u32>,
    /// The zxid of the last readable transaction.
    pub last: Zxid,
}

/// A write that is not durable yet.
#[derive(Debug)]
struct SimUnsyncedDiskWrite {
    seq: DiskWriteSeq,
    /// The write, or `None` if a planted bug dropped it.
    write: Option<ZabDiskWrite>,
    /// The snapshot's transactions, for `ZabDiskWrite::InstallSnapshot`.
    state: Vec<SimEncodedTxn>,
}

/// A simulated disk with a member's epochs, snapshot and transaction log.
#[derive(Debug, Default)]
pub struct SimDisk {
    durable: SimDiskDurableState,
    queue: VecDeque<SimUnsyncedDiskWrite>,
    /// The error of a write that could not be performed.
    write_error: Option<String>,
    planted_bug: Option<ConsensusSimBug>,
    /// The transactions that were durable until a storage fault. A leader may still count their acknowledgements.
    forgotten: BTreeSet<SimEncodedTxn>,
    /// True from a storage fault until the member has synced with a leader.
    has_forgotten: bool,
    /// The state before that storage fault, until the member's next write. A later fault can undo the loss, by deleting
    /// a damaged log that a snapshot covers.
    before_loss: Option<SimDiskDurableState>,
    /// The contents of the file `committedZxid`.
    committed: Zxid,
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new(planted_bug: Option<ConsensusSimBug>) -> Self {
        SimDisk { planted_bug, ..SimDisk::default() }
    }

    /// Queues a write. `state` holds the snapshot's transactions if the write installs a snapshot.
    pub fn write(&mut self, seq: DiskWriteSeq, write: Option<ZabDiskWrite>, state: Vec<SimEncodedTxn>) {
        self.queue.push_back(SimUnsyncedDiskWrite { seq, write, state });
    }

    /// Returns the sequence number of the newest unsynced write.
    pub fn newest_unsynced(&self) -> Option<DiskWriteSeq> {
        self.queue.back().map(|queued| queued.seq)
    }

    /// Makes all writes up to and including `through` durable.
    pub fn sync(&mut self, through: DiskWriteSeq) {
        while let Some(queued) = self.queue.pop_front_if(|queued| queued.seq <= through) {
            self.apply(queued);
        }
    }

    /// Simulates a crash. The first `kept` unsynced writes survive, and the others are lost.
    pub fn crash(&mut self, kept: usize) {
        let mut lost = std::mem::take(&mut self.queue).into_iter();
        lost.by_ref().take(kept).for_each(|queued| self.apply(queued));
        if self.planted_bug == Some(ConsensusSimBug::EpochBeforeHistory) {
            let epochs = |write: &Option<ZabDiskWrite>| {
                matches!(write, Some(ZabDiskWrite::AcceptedEpoch(_) | ZabDiskWrite::CurrentEpoch(_)))
            };
            lost.filter(|queued| epochs(&queued.write)).for_each(|queued| self.apply(queued));
        }
        if self.planted_bug == Some(ConsensusSimBug::ValidTailDropped) {
            self.durable.log.pop();
        }
    }

    /// Returns the unsynced writes up to and including `through`, each with the snapshot that it installs, if any.
    pub fn unsynced_writes(&self, through: DiskWriteSeq) -> Vec<(ZabDiskWrite, Vec<SimEncodedTxn>)> {
        let due = self.queue.iter().take_while(|queued| queued.seq <= through);
        due.filter_map(|queued| Some((queued.write.clone()?, queued.state.clone()))).collect()
    }

    /// Makes this disk match the files that the real storage code recovered after a crash, by keeping the shortest
    /// prefix of the unsynced writes that results in `found`. Returns false if no prefix does.
    pub fn crash_to(&mut self, found: SimRecoveredEpochsAndZxid) -> bool {
        if let Some(state) = self.before_loss.take_if(|state| state.matches(found)) {
            (self.durable, self.has_forgotten) = (state, false);
        }
        while !self.durable.matches(found) {
            let Some(next) = self.queue.pop_front() else { return false };
            if let Some(ZabDiskWrite::Truncate { to }) = next.write
                && self.durable.matches(SimRecoveredEpochsAndZxid { last: self.durable.last(), ..found })
                && (to..self.durable.last()).contains(&found.last)
            {
                // The crash interrupted the truncation, so the log ends later than requested.
                self.durable.truncate(found.last);
            } else {
                self.apply(next);
            }
        }
        self.queue.clear();
        true
    }

    /// Empties this disk, because the files of the real storage code were lost or damaged. `is_detected` is true if the
    /// member knows of the loss.
    pub fn forget(&mut self, is_detected: bool) {
        self.forgotten.extend(self.durable_txns());
        self.queue.clear();
        let empty = SimDiskDurableState { is_lost: is_detected, ..SimDiskDurableState::default() };
        let before = std::mem::replace(&mut self.durable, empty);
        if !std::mem::replace(&mut self.has_forgotten, true) {
            self.before_loss = Some(before);
        }
    }

    /// Returns true if the member has lost data and has not received a leader's history since. That history need not be
    /// durable yet, because all later writes, including a new epoch, are queued behind it.
    pub fn has_forgotten(&self) -> bool {
        self.has_forgotten && !self.queue.iter().any(|it| matches!(it.write, Some(ZabDiskWrite::CurrentEpoch(_))))
    }

    /// Returns true if the member has durably accepted an epoch.
    pub fn has_accepted_epoch(&self) -> bool {
        self.durable.accepted > 0
    }

    /// Returns true if the member has durably synced with some leader, and has lost no data since.
    pub fn has_synced(&self) -> bool {
        self.durable.current > 0 && !self.has_forgotten && !self.durable.is_lost
    }

    /// Returns true if the member has recorded on disk that it lost data, or has queued that write.
    pub fn may_be_marked_lost(&self) -> bool {
        self.durable.is_lost || self.queue.iter().any(|it| matches!(it.write, Some(ZabDiskWrite::HistoryLost { .. })))
    }

    /// Records that the leader of `epoch` has learned of this member's data loss, and so must not count its
    /// acknowledgements of the lost transactions.
    pub fn withdraw_acks(&mut self, epoch: u32) {
        self.forgotten.retain(|(zxid, _)| zxid.epoch() != epoch);
    }

    /// Overwrites the durable epochs with the ones that the real storage code recovered.
    pub fn set_epochs(&mut self, accepted: u32, current: u32) {
        (self.durable.accepted, self.durable.current) = (accepted, current);
    }

    /// Records that the member knows its log to be committed up to `zxid`, as far as the log is durable.
    pub fn record_committed(&mut self, zxid: Zxid) {
        self.committed = self.committed.max(zxid.min(self.durable.last()));
    }

    /// Returns the zxid up to which a restarted member knows its log to be committed.
    pub fn recorded_committed(&self) -> Zxid {
        match self.planted_bug {
            Some(ConsensusSimBug::WholeLogAssumedCommitted) => self.durable.last(),
            _ if self.committed > self.durable.last() => Zxid::ZERO,
            _ => self.committed,
        }
    }

    /// Returns all durable transactions: the snapshot's, followed by the log's.
    pub fn durable_txns(&self) -> Vec<SimEncodedTxn> {
        self.durable.snapshot.iter().chain(&self.durable.log).cloned().collect()
    }

    /// Returns the error of a write that could not be performed. Such an error is fatal for the member.
    pub fn write_error(&self) -> Option<&str> {
        self.write_error.as_deref()
    }

    /// Returns the number of unsynced writes.
    pub fn unsynced_count(&self) -> usize {
        self.queue.len()
    }

    /// Returns true if `txn` is durable, or was until a storage fault.
    pub fn is_durable(&self, txn: &SimEncodedTxn) -> bool {
        let contains = |txns: &[SimEncodedTxn]| {
            txns.binary_search_by_key(&txn.0, |(zxid, _)| *zxid).is_ok_and(|at| txns[at].1 == txn.1)
        };
        contains(&self.durable.log) || contains(&self.durable.snapshot) || self.forgotten.contains(txn)
    }

    /// Moves all durable transactions into the snapshot, and empties the log.
    pub fn make_snapshot(&mut self) {
        self.durable.snapshot = self.durable_txns();
        self.durable.log.clear();
    }

    /// Returns all durable transactions and the initial state for a `ZabPeer`, whose in-memory log has the limits
    /// of `config`.
    pub fn recover(&self, config: &ZabConfig) -> Result<(Vec<SimEncodedTxn>, RecoveredZabState), String> {
        let SimDiskDurableState { accepted, current, snapshot, log, .. } = &self.durable;
        let state = self.durable_txns();
        // If the epoch files were never written, a server uses the epoch of its last transaction.
        let accepted = (*accepted).max(self.durable.last().epoch()).max(*current);
        let epochs = ZabEpochState::new(accepted, *current).map_err(|error| error.to_string())?;
        let epochs = if self.durable.is_lost { epochs.with_history_lost() } else { epochs };
        let recent = log.len().saturating_sub(config.window_entries);
        let before = log[..recent].last().or(snapshot.last()).map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let entries = log[recent..].iter().map(|(zxid, payload)| LogEntry { zxid: *zxid, payload: payload.clone() });
        let mut log = InMemoryTxnLogTail::new(before, entries.collect(), config.window_entries, config.window_bytes);
        log.assume_committed(self.recorded_committed());
        let is_known = self.planted_bug != Some(ConsensusSimBug::TruncateBelowSnapshot);
        let oldest_snapshot = if is_known { self.durable.oldest_state() } else { Zxid::ZERO };
        Ok((state, RecoveredZabState { epochs, log, oldest_snapshot }))
    }

    /// Returns up to `limit` log entries after `after`, up to and including `through`.
    ///
    /// Returns `None` if the range is empty, if `through` is not in the log, or if `after` is neither in the log nor
    /// the snapshot's last zxid.
    pub fn read_log(&self, after: Zxid, through: Zxid, limit: usize) -> Option<Vec<LogEntry>> {
        let log = &self.durable.log;
        let from = log.partition_point(|(zxid, _)| *zxid <= after);
        let before = if from == 0 { self.durable.snapshot.last() } else { log.get(from - 1) };
        let is_known = before.is_some_and(|(zxid, _)| *zxid == after);
        let to = log.partition_point(|(zxid, _)| *zxid <= through);
        let reaches = log[..to].last().is_some_and(|(zxid, _)| *zxid == through);
        let entry = |(zxid, payload): &SimEncodedTxn| LogEntry { zxid: *zxid, payload: payload.clone() };
        (is_known && reaches && from < to).then(|| log[from..to].iter().take(limit).map(entry).collect())
    }

    fn apply(&mut self, SimUnsyncedDiskWrite { write, state, .. }: SimUnsyncedDiskWrite) {
        let durable = &mut self.durable;
        let Some(write) = write else { return };
        self.before_loss = None;
        match write {
            ZabDiskWrite::AcceptedEpoch(epoch) => durable.accepted = epoch,
            ZabDiskWrite::CurrentEpoch(epoch) => {
                (durable.current, durable.is_lost, self.has_forgotten) = (epoch, false, false);
            }
            ZabDiskWrite::HistoryLost { .. } => durable.is_lost = true,
            ZabDiskWrite::Append { zxid, payload } => durable.log.push((zxid, payload)),
            ZabDiskWrite::Truncate { to } if to < durable.oldest_state() => {
                self.write_error =
                    Some(format!("cannot truncate the log to {to}: the snapshot ends at {}", durable.oldest_state()));
            }
            ZabDiskWrite::Truncate { to } => durable.truncate(to),
            ZabDiskWrite::InstallSnapshot { .. } => {
                if self.planted_bug != Some(ConsensusSimBug::SnapshotKeepsLog) {
                    durable.log.clear();
                }
                durable.snapshot = state;
                self.committed = Zxid::ZERO;
            }
        }
    }
}
