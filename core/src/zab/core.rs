//! State shared by all roles of a member: epochs, log window, pending disk writes and the output queue.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::digests::DigestCheckState;
use super::epoch::{NO_HISTORY, ZabEpochState};
use super::members::EnsembleMembership;
use super::pending_writes::PendingDiskWrites;
use super::recent_log::{InMemoryTxnLogTail, LogEntry};
use super::{DiskWriteSeq, QuorumLinkId, ServerId, ZabConfig, ZabDiskWrite, ZabOutput};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{SessionTouch, TreeDigestVerdict, ZabPacket};

/// The maximum number of buffered session touches. A PING with this many has 600 kB, which is below the default
/// `jute.maxbuffer`.
const MAX_TOUCHES: usize = 50_000;

/// The Zab state that a member keeps across role changes, and that the election, leader and learner code all use:
/// configuration, epochs, log, pending disk writes and queued outputs.
#[derive(Debug)]
pub(super) struct ZabPeerCore {
    pub(super) config: ZabConfig,
    pub(super) members: EnsembleMembership,
    pub(super) epochs: ZabEpochState,
    /// The next epoch that this member leads must be above this one, which a learner has accepted. It is not
    /// persisted, because forgetting it only costs another election.
    pub(super) epoch_to_exceed: u32,
    pub(super) log: InMemoryTxnLogTail,
    /// The zxid of the oldest snapshot on disk. The log cannot be truncated below it.
    pub(super) oldest_snapshot: Zxid,
    pub(super) outputs: VecDeque<ZabOutput>,
    pub(super) disk: PendingDiskWrites,
    pub(super) tree: DigestCheckState,
    /// The number of this member's copies of a leader's tree that were outvoted in a row.
    pub(super) outvoted_copies: u32,
    /// The members for whose outvoted copy this member has handed over its leadership, and that it has not seen
    /// confirmed since. Each has the time of the last transfer and the wait until the next, in milliseconds.
    pub(super) handed_over_for: BTreeMap<ServerId, (u64, u64)>,
    /// The time of the last input, in milliseconds.
    pub(super) now_ms: u64,
    touches: BTreeMap<i64, i32>,
    /// The time at which `touches` was last emptied, in milliseconds.
    touches_taken_ms: u64,
}

impl ZabPeerCore {
    pub(super) fn new(
        config: ZabConfig,
        members: EnsembleMembership,
        epochs: ZabEpochState,
        log: InMemoryTxnLogTail,
    ) -> Self {
        ZabPeerCore {
            tree: DigestCheckState { is_copy: config.is_unconfirmed_copy, ..DigestCheckState::default() },
            config,
            members,
            epochs,
            epoch_to_exceed: 0,
            log,
            oldest_snapshot: Zxid::ZERO,
            outputs: VecDeque::new(),
            disk: PendingDiskWrites::default(),
            outvoted_copies: 0,
            handed_over_for: BTreeMap::new(),
            now_ms: 0,
            touches: BTreeMap::new(),
            touches_taken_ms: 0,
        }
    }

    /// Returns the last zxid of the history that a leader syncs to its learners: the last commit once the leader is
    /// established, and the end of the log before that.
    pub(super) fn history_end(&self, is_established: bool) -> Zxid {
        if is_established { self.log.delivered() } else { self.log.last() }
    }

    pub(super) fn emit(&mut self, output: ZabOutput) {
        self.outputs.push_back(output);
    }

    pub(super) fn send(&mut self, link: QuorumLinkId, packet: ZabPacket) {
        self.outputs.push_back(ZabOutput::Send { link, packet });
    }

    fn persist(&mut self, write: ZabDiskWrite) -> DiskWriteSeq {
        let bytes = if let ZabDiskWrite::Append { payload, .. } = &write { payload.len() } else { 0 };
        let seq = self.disk.issue(self.now_ms, bytes);
        self.outputs.push_back(ZabOutput::Persist { seq, write });
        seq
    }

    /// Raises `acceptedEpoch` to `epoch`. It must not be sent to other members until the returned write is durable.
    pub(super) fn accept_epoch(&mut self, epoch: u32) -> DiskWriteSeq {
        self.epochs.accept(epoch);
        self.persist(ZabDiskWrite::AcceptedEpoch(epoch))
    }

    /// Sets `currentEpoch` to `epoch`, recording that the log now holds the initial history of that epoch's leader.
    pub(super) fn set_current_epoch(&mut self, epoch: u32) -> DiskWriteSeq {
        if epoch == self.epochs.current() && self.epochs.has_history() {
            return self.disk.last_seq();
        }
        self.epochs.set_current(epoch);
        self.persist(ZabDiskWrite::CurrentEpoch(epoch))
    }

    /// Records that the log may be incomplete. Only a snapshot from a leader restores the history.
    pub(super) fn lose_history(&mut self, reason: String) {
        self.epochs = self.epochs.with_history_lost();
        self.persist(ZabDiskWrite::HistoryLost { reason });
    }

    pub(super) fn append(&mut self, zxid: Zxid, payload: Bytes) -> DiskWriteSeq {
        self.log.push(LogEntry { zxid, payload: payload.clone() });
        if let Some(members) = self.members_in(zxid, &payload) {
            self.propose_members(members);
        }
        self.persist(ZabDiskWrite::Append { zxid, payload })
    }

    pub(super) fn truncate(&mut self, to: Zxid) {
        self.log.truncate(to);
        self.truncate_members(to);
        self.persist(ZabDiskWrite::Truncate { to });
    }

    /// Replaces the log with a snapshot. `members` is the configuration stored in the snapshot.
    pub(super) fn install_snapshot(&mut self, link: QuorumLinkId, zxid: Zxid, members: Option<EnsembleConfig>) {
        self.log.reset(zxid);
        self.oldest_snapshot = zxid;
        self.replace_members(members);
        self.tree = DigestCheckState { is_copy: true, ..DigestCheckState::default() };
        if self.config.compares_digests {
            self.emit(ZabOutput::UnconfirmedCopy(true));
        }
        self.persist(ZabDiskWrite::InstallSnapshot { link, zxid });
    }

    /// Commits the log up to `zxid` and emits the transactions that were not yet delivered.
    pub(super) fn commit(&mut self, zxid: Zxid) {
        self.log
            .commit(zxid, |LogEntry { zxid, payload }| self.outputs.push_back(ZabOutput::Committed { zxid, payload }));
        self.activate_members(self.log.committed());
    }

    /// Returns the last logged zxid, as reported to other members. A member that may have lost its data reports
    /// `NO_HISTORY` until it has finished a sync, even if it has logged transactions.
    pub(super) fn advertised_last_zxid(&self) -> Zxid {
        if self.epochs.has_history() { self.log.last() } else { NO_HISTORY }
    }

    /// Records the result of a digest comparison for this member's tree, and emits it as an output.
    pub(super) fn on_digest_verdict(&mut self, zxid: Zxid, verdict: TreeDigestVerdict) {
        let was_copy = self.tree.is_copy;
        match verdict {
            TreeDigestVerdict::Confirmed => self.outvoted_copies = 0,
            TreeDigestVerdict::Outvoted if was_copy => self.outvoted_copies = self.outvoted_copies.saturating_add(1),
            _ => {}
        }
        self.tree.record(verdict);
        if was_copy && !self.tree.is_copy {
            self.emit(ZabOutput::UnconfirmedCopy(false));
        }
        self.emit(ZabOutput::TreeDigestVerdict { zxid, verdict });
    }

    /// Returns whether a voter's tree differs from this member's, and no quorum has confirmed this member's.
    pub(super) fn is_tree_disputed(&self) -> bool {
        self.tree.is_outvoted || self.tree.disputes.iter().any(|id| self.members.quorums().is_voter(*id))
    }

    /// Returns whether this leader may send a snapshot to a learner that could be synced from the log. A leader whose
    /// tree may be wrong does not, so that the learner's tree remains independent evidence.
    pub(super) fn may_prefer_snapshots(&self) -> bool {
        !self.tree.is_suspect && !self.is_tree_disputed()
    }

    /// Returns whether to send a snapshot to every learner, because of `forceSnapshotSync`.
    pub(super) fn forces_snapshots(&self) -> bool {
        self.config.force_snapshot_sync && self.may_prefer_snapshots()
    }

    /// Returns whether the bytes queued for the local disk have reached `backlog_bytes`.
    pub(super) fn is_disk_backlog_full(&self) -> bool {
        self.disk.waiting_bytes() >= self.config.backlog_bytes
    }

    /// Returns the time at which the local disk will count as stalled, or `None` if no write is pending.
    pub(super) fn disk_stall_deadline_ms(&self) -> Option<u64> {
        Some(self.disk.no_progress_since_ms()?.saturating_add(self.config.sync_ms()))
    }

    /// Returns whether the local disk has completed no pending write for `syncLimit`.
    pub(super) fn is_disk_stalled(&self) -> bool {
        self.disk_stall_deadline_ms().is_some_and(|at| at <= self.now_ms)
    }

    /// Buffers `touch`, unless the buffer is full. A learner that serves clients empties a full buffer at once.
    pub(super) fn touch(&mut self, touch: &SessionTouch) {
        if !self.is_touch_buffer_full() {
            self.touches.insert(touch.session, touch.timeout_ms);
        }
    }

    pub(super) fn is_touch_buffer_full(&self) -> bool {
        self.touches.len() >= MAX_TOUCHES
    }

    /// Returns whether the touches were last taken at least a tick ago. A leader sends two PINGs per tick.
    pub(super) fn are_touches_overdue(&self) -> bool {
        self.now_ms >= self.touches_taken_ms + self.config.tick_ms
    }

    pub(super) fn take_touches(&mut self) -> Vec<SessionTouch> {
        self.touches_taken_ms = self.now_ms;
        std::mem::take(&mut self.touches)
            .into_iter()
            .map(|(session, timeout_ms)| SessionTouch { session, timeout_ms })
            .collect()
    }
}
