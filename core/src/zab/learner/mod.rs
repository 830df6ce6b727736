//! The learner role: connects to the leader, accepts its epoch, syncs its history, then follows or observes. The leader
//! may be a Menagerie or a ZooKeeper server.

mod broadcast;
mod discovery;
mod synchronization;

use std::collections::VecDeque;

use super::core::ZabPeerCore;
use super::election::{ElectionVote, epoch_in_vote};
use super::{DiskWriteSeq, QuorumLinkId, RoleExitReason, ServerId, ZabOutput, ZabRole};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{ForwardedRequest, PROBE_SESSION, TreeDigestMessage, ZabPacket};

/// The initial delay before reconnecting to the leader, in milliseconds. It doubles after each attempt, up to
/// `MAX_RECONNECT_DELAY_MS`.
const MIN_RECONNECT_DELAY_MS: u64 = 5;
const MAX_RECONNECT_DELAY_MS: u64 = 100;
/// The number of connection attempts, spanning about half a second. A ZooKeeper leader starts listening 200 ms after
/// its last vote.
const MAX_CONNECT_ATTEMPTS: u32 = 9;
/// The number of connection attempts if the leader's election port is also unreachable.
const MAX_CONNECT_ATTEMPTS_IF_DOWN: u32 = 3;

/// This learner's progress from connecting to serving.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LearnerStage {
    /// Connecting to the leader, or waiting to retry.
    Connecting { retry_at_ms: Option<u64> },
    /// FOLLOWERINFO or OBSERVERINFO was sent; waiting for LEADERINFO.
    Registered,
    /// Waiting for `acceptedEpoch` to be durable. Only if `newly_accepted` does the ACKEPOCH count towards the leader's
    /// quorum.
    PersistingAcceptedEpoch { seq: DiskWriteSeq, newly_accepted: bool },
    /// ACKEPOCH was sent; waiting for DIFF, TRUNC or SNAP.
    EpochAcked,
    /// Receiving a snapshot.
    ReceivingSnapshot { zxid: Zxid },
    /// Receiving the leader's history; waiting for NEWLEADER.
    Syncing,
    /// NEWLEADER was received; waiting for the history and `currentEpoch` to be durable.
    PersistingCurrentEpoch { seq: DiskWriteSeq },
    /// NEWLEADER was acknowledged; waiting for UPTODATE.
    NewLeaderAcked,
    /// UPTODATE was received, so the leader's history is committed.
    Active,
}

/// This learner's part in a history transfer: see [`super::join`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LearnerHistoryTransferState {
    None,
    /// The leader may have an older log, so this learner offers its own.
    Offered,
    /// The elected leader has requested a copy of this learner's more recent history. The leader's log ends at `last`.
    Requested {
        last: Zxid,
    },
    /// This member was elected, and copies the history of its peer. Its `currentEpoch` and last zxid were `from`.
    Copying {
        from: (u32, Zxid),
    },
}

/// A transaction to acknowledge once it is durable.
#[derive(Debug, Clone, Copy)]
struct PendingAck {
    zxid: Zxid,
    seq: DiskWriteSeq,
}

/// The Zab state of a follower or an observer while it connects to, syncs with and follows one leader, like ZooKeeper's
/// `Learner`.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Learner {
    leader: ServerId,
    pub(super) observer: bool,
    link: Option<QuorumLinkId>,
    stage: LearnerStage,
    connect_attempts: u32,
    /// Whether the leader won with a rank that was adjusted after failed elections (see `election/fallback.rs`). If so,
    /// this learner keeps reconnecting until the join timeout. Giving up earlier would start a new election round,
    /// which would end that leader's attempt to form a quorum.
    waits_for_turn: bool,
    serving: bool,
    /// The epoch in the vote for the leader. The leader's `currentEpoch` is at least as high.
    vote_epoch: u32,
    /// The zxid in the vote for the leader. No transaction that was committed before `vote_epoch` is above it.
    vote_zxid: Zxid,
    /// The leader's epoch, once accepted.
    epoch: u32,
    /// The zxid up to which the local log is known to match the leader's.
    matched: Zxid,
    /// The last zxid included in the snapshot received from this leader.
    snapshot_zxid: Zxid,
    /// The last zxid that the leader has committed. Commits are delivered only once this learner is active.
    committed: Zxid,
    to_ack: VecDeque<PendingAck>,
    timeout_at_ms: u64,
    /// Whether packets are read from the leader. False while the local disk backlog is too large.
    is_reading: bool,
    /// Whether this learner needs a SNAP sync because it cannot apply the leader's TRUNC or DIFF.
    wants_snapshot: bool,
    /// The epoch in which a TRUNC showed that the leader's log has this learner's last commit.
    leader_had_commits_in: Option<u32>,
    /// The configuration stored in the snapshot being received.
    snapshot_members: Option<EnsembleConfig>,
    /// The leader designated by the last committed reconfiguration.
    pub(super) designated: Option<ServerId>,
    /// Whether the leader has identified itself as a Menagerie server.
    pub(super) leader_runs_menagerie: bool,
    /// Whether the leader has agreed to exchange DIGEST packets.
    pub(super) compares_digests: bool,
    /// Whether both the leader and this member use unguessable session passwords.
    pub(super) protects_sessions: bool,
    /// Whether a learner without `reconfigEnabled` checks the synced log and snapshot for a change of quorums, which it
    /// must refuse.
    ///
    /// The check applies only if the sender is known to have that setting. Otherwise the ensemble may have returned to
    /// the member lists in `zoo.cfg`, which makes old reconfigurations irrelevant.
    checks_history_for_reconfigs: bool,
    /// Whether the leader's last reply to a lag probe said that all connected members are Menagerie servers.
    pub(super) has_only_menagerie_members: bool,
    transfer: LearnerHistoryTransferState,
}

impl Learner {
    pub(super) fn new(core: &mut ZabPeerCore, now_ms: u64, vote: &ElectionVote, offers_history: bool) -> Self {
        let leader = vote.leader;
        core.emit(ZabOutput::Connect { leader });
        let transfer =
            if offers_history { LearnerHistoryTransferState::Offered } else { LearnerHistoryTransferState::None };
        let vote_epoch = epoch_in_vote(vote.peer_epoch);
        Learner {
            transfer,
            vote_epoch,
            vote_zxid: vote.zxid,
            waits_for_turn: vote.is_fallback(),
            ..Self::unconnected(core, now_ms, leader)
        }
    }

    /// Requests the history of `donor`, which has offered it on `link`. The request is an ACKEPOCH. `is_static`
    /// means that the donor does not apply reconfigurations, so its stored member lists may be outdated.
    pub(super) fn copying(
        core: &mut ZabPeerCore,
        now_ms: u64,
        donor: ServerId,
        link: QuorumLinkId,
        is_static: bool,
    ) -> Self {
        let mut learner = Self::unconnected(core, now_ms, donor);
        (learner.link, learner.epoch) = (Some(link), core.epochs.accepted());
        learner.transfer = LearnerHistoryTransferState::Copying { from: (core.epochs.current(), core.log.last()) };
        learner.checks_history_for_reconfigs = !is_static;
        learner.send_ack_epoch(core, false);
        learner
    }

    fn unconnected(core: &ZabPeerCore, now_ms: u64, leader: ServerId) -> Self {
        Learner {
            leader,
            observer: core.members.observes(),
            link: None,
            stage: LearnerStage::Connecting { retry_at_ms: None },
            connect_attempts: 1,
            waits_for_turn: false,
            serving: false,
            vote_epoch: 0,
            vote_zxid: Zxid::ZERO,
            epoch: 0,
            matched: core.log.last(),
            snapshot_zxid: Zxid::ZERO,
            committed: Zxid::ZERO,
            to_ack: VecDeque::new(),
            timeout_at_ms: now_ms + core.config.init_ms(),
            is_reading: true,
            wants_snapshot: false,
            leader_had_commits_in: None,
            snapshot_members: None,
            designated: None,
            leader_runs_menagerie: false,
            compares_digests: false,
            protects_sessions: false,
            checks_history_for_reconfigs: false,
            has_only_menagerie_members: false,
            transfer: LearnerHistoryTransferState::None,
        }
    }

    /// Returns the link and the leader's last zxid if the leader has requested this member's history.
    pub(super) fn history_request(&self) -> Option<(QuorumLinkId, Zxid)> {
        let LearnerHistoryTransferState::Requested { last } = self.transfer else { return None };
        Some((self.link?, last))
    }

    /// Returns whether this member was elected and has copied at least a part of a more recent history.
    pub(super) fn has_copied_history(&self, core: &ZabPeerCore) -> bool {
        let position = (core.epochs.current(), core.log.last());
        matches!(self.transfer, LearnerHistoryTransferState::Copying { from } if position > from)
    }

    fn is_copying(&self) -> bool {
        matches!(self.transfer, LearnerHistoryTransferState::Copying { .. })
    }

    /// Returns whether the elected server has not yet proposed an epoch.
    pub(super) fn awaits_leader_info(&self) -> bool {
        !self.wants_snapshot && matches!(self.stage, LearnerStage::Connecting { .. } | LearnerStage::Registered)
    }

    /// Ends the role if `from`, which has started a later election round, is the elected server and has not proposed an
    /// epoch yet.
    pub(super) fn on_later_round(&self, from: ServerId) -> Result<(), RoleExitReason> {
        if from == self.leader && self.awaits_leader_info() { Err(RoleExitReason::LeaderGaveUp) } else { Ok(()) }
    }

    #[cfg(test)]
    pub(super) fn skip_to(&mut self, last: Zxid) {
        (self.matched, self.committed) = (last, last);
    }

    /// Returns whether this learner is serving clients.
    pub(super) fn is_serving(&self) -> bool {
        self.serving
    }

    /// Returns the leader's server id.
    pub(super) fn leader(&self) -> ServerId {
        self.leader
    }

    /// Returns the link to the leader, if connected.
    pub(super) fn link(&self) -> Option<QuorumLinkId> {
        self.link
    }

    pub(super) fn connected(&mut self, core: &mut ZabPeerCore, now_ms: u64, link: QuorumLinkId, leader: ServerId) {
        if leader != self.leader || self.link.is_some() {
            core.emit(ZabOutput::Disconnect { link });
            return;
        }
        self.link = Some(link);
        self.record_activity(core, now_ms);
        self.register(core, link);
    }

    /// Handles a failed connection attempt. `leader_down` means that the leader's election port is also unreachable.
    pub(super) fn connect_failed(
        &mut self,
        now_ms: u64,
        leader: ServerId,
        leader_down: bool,
    ) -> Result<(), RoleExitReason> {
        match self.stage {
            LearnerStage::Connecting { .. } if leader == self.leader => {
                self.schedule_reconnect(now_ms, leader_down, RoleExitReason::Unreachable)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn link_closed(
        &mut self,
        now_ms: u64,
        link: QuorumLinkId,
        leader_down: bool,
    ) -> Result<(), RoleExitReason> {
        if self.link != Some(link) {
            return Ok(());
        }
        if self.stage != LearnerStage::Registered {
            return Err(RoleExitReason::LinkClosed);
        }
        // The leader closed the connection before LEADERINFO. It may not have finished its own election yet, so retry.
        self.link = None;
        self.schedule_reconnect(now_ms, leader_down, RoleExitReason::LinkClosed)
    }

    fn schedule_reconnect(
        &mut self,
        now_ms: u64,
        leader_down: bool,
        otherwise: RoleExitReason,
    ) -> Result<(), RoleExitReason> {
        let max_attempts = if leader_down { MAX_CONNECT_ATTEMPTS_IF_DOWN } else { MAX_CONNECT_ATTEMPTS };
        if self.connect_attempts >= max_attempts && !(self.waits_for_turn && self.awaits_leader_info()) {
            return Err(otherwise);
        }
        let pause = (MIN_RECONNECT_DELAY_MS << (self.connect_attempts - 1).min(8)).min(MAX_RECONNECT_DELAY_MS);
        self.stage = LearnerStage::Connecting { retry_at_ms: Some(now_ms + pause) };
        Ok(())
    }

    /// Resets the leader's timeout because it showed activity.
    pub(super) fn record_activity(&mut self, core: &ZabPeerCore, now_ms: u64) {
        let is_initializing = !matches!(self.stage, LearnerStage::NewLeaderAcked | LearnerStage::Active);
        self.timeout_at_ms = now_ms + if is_initializing { core.config.init_ms() } else { core.config.sync_ms() };
    }

    pub(super) fn on_packet(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        packet: ZabPacket,
    ) -> Result<(), RoleExitReason> {
        if self.link != Some(link) {
            return Ok(());
        }
        self.record_activity(core, now_ms);
        let result = match self.stage {
            LearnerStage::Registered => self.on_leader_info(core, &packet),
            LearnerStage::EpochAcked => self.begin_sync(core, &packet),
            LearnerStage::Syncing | LearnerStage::PersistingCurrentEpoch { .. } | LearnerStage::NewLeaderAcked => {
                self.on_sync_packet(core, packet)
            }
            LearnerStage::Active => self.on_broadcast_packet(core, packet),
            LearnerStage::Connecting { .. }
            | LearnerStage::PersistingAcceptedEpoch { .. }
            | LearnerStage::ReceivingSnapshot { .. } => Err(RoleExitReason::Unexpected(packet.kind())),
        };
        if let Err(reason) = result
            && self.is_solved_by_snapshot(reason)
        {
            return self.request_snapshot(core, now_ms, reason);
        }
        result?;
        // The packet may have changed the stage, which determines whether `initLimit` or `syncLimit` applies.
        self.record_activity(core, now_ms);
        self.update_backpressure(core);
        Ok(())
    }

    /// Returns whether `reason` would end every sync from this leader's log, but not a sync by snapshot.
    fn is_solved_by_snapshot(&self, reason: RoleExitReason) -> bool {
        match reason {
            _ if self.is_copying() => false,
            RoleExitReason::TruncBelowOldestSnapshot { .. } | RoleExitReason::TruncToEpochStart { .. } => true,
            // A ZooKeeper 3.9.3 leader can omit transactions from a DIFF (ZOOKEEPER-4925).
            RoleExitReason::Gap { .. } => self.stage == LearnerStage::Syncing,
            _ => false,
        }
    }

    /// Reconnects to the same leader to request a snapshot, by reporting `NO_HISTORY` in the next ACKEPOCH.
    ///
    /// The leader's quorum may depend on this member's first ACKEPOCH, which reported its full log, so the log is kept
    /// until the snapshot arrives.
    fn request_snapshot(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        reason: RoleExitReason,
    ) -> Result<(), RoleExitReason> {
        let Some(link) = self.link.take_if(|_| !self.wants_snapshot) else { return Err(reason) };
        tracing::warn!(%reason, "cannot sync from the leader's log; requesting a snapshot");
        core.emit(ZabOutput::Disconnect { link });
        self.stage = LearnerStage::Connecting { retry_at_ms: Some(now_ms + MIN_RECONNECT_DELAY_MS) };
        self.to_ack.clear();
        if let RoleExitReason::TruncBelowOldestSnapshot { to, .. } | RoleExitReason::TruncToEpochStart { to } = reason {
            self.matched = to;
        }
        (self.connect_attempts, self.is_reading, self.wants_snapshot) = (1, true, true);
        Ok(())
    }

    /// Applies backpressure: pauses reads from the leader when the local disk backlog is full, and resumes them below
    /// half the limit.
    fn update_backpressure(&mut self, core: &mut ZabPeerCore) {
        let (waiting, limit) = (core.disk.waiting_bytes(), core.config.backlog_bytes);
        let is_reading = if self.is_reading { !core.is_disk_backlog_full() } else { 2 * waiting < limit };
        if let Some(link) = self.link
            && is_reading != self.is_reading
        {
            self.is_reading = is_reading;
            core.emit(ZabOutput::SetReading { link, on: is_reading });
        }
    }

    pub(super) fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Returns whether a stalled disk ends the role in the current stage. Sync stages are exempt because their writes
    /// can take a long time.
    pub(super) fn requires_disk_progress(&self) -> bool {
        matches!(
            self.stage,
            LearnerStage::PersistingAcceptedEpoch { .. } | LearnerStage::NewLeaderAcked | LearnerStage::Active
        )
    }

    /// Advances the learner after local writes became durable.
    pub(super) fn on_persisted(&mut self, core: &mut ZabPeerCore) {
        match self.stage {
            LearnerStage::PersistingAcceptedEpoch { seq, newly_accepted } if core.disk.is_persisted(seq) => {
                self.send_ack_epoch(core, newly_accepted);
            }
            LearnerStage::PersistingCurrentEpoch { seq } if core.disk.is_persisted(seq) => {
                self.on_current_epoch_persisted(core);
            }
            LearnerStage::Active => self.acknowledge(core),
            _ => {}
        }
        if !self.is_reading {
            // No packet can arrive while reads are paused, so progress of the disk restarts the timeout instead.
            self.record_activity(core, core.now_ms);
        }
        self.update_backpressure(core);
    }

    pub(super) fn due_ms(&self) -> u64 {
        match self.stage {
            LearnerStage::Connecting { retry_at_ms: Some(retry_at) } => retry_at.min(self.timeout_at_ms),
            _ => self.timeout_at_ms,
        }
    }

    pub(super) fn tick(&mut self, core: &mut ZabPeerCore, now_ms: u64) -> Result<(), RoleExitReason> {
        if now_ms >= self.timeout_at_ms {
            return Err(RoleExitReason::LeaderTimeout);
        }
        if let LearnerStage::Connecting { retry_at_ms: Some(retry_at) } = self.stage
            && now_ms >= retry_at
        {
            self.connect_attempts += 1;
            self.stage = LearnerStage::Connecting { retry_at_ms: None };
            core.emit(ZabOutput::Connect { leader: self.leader });
        }
        Ok(())
    }

    /// Forwards a client request to the leader. The request is dropped unless this learner is active.
    pub(super) fn forward(&self, core: &mut ZabPeerCore, request: ForwardedRequest) {
        self.send_to_leader(core, ZabPacket::Request(request));
    }

    pub(super) fn revalidate(&self, core: &mut ZabPeerCore, session: i64, timeout_ms: i32) {
        self.send_to_leader(core, ZabPacket::Revalidate { session, timeout_ms });
    }

    pub(super) fn send_digest(&self, core: &mut ZabPeerCore, zxid: Zxid, message: TreeDigestMessage) {
        if self.compares_digests {
            self.send_to_leader(core, ZabPacket::Digest { zxid, message });
        }
    }

    /// Sends a lag probe: a REVALIDATE for a session that cannot exist. Both Menagerie and ZooKeeper leaders queue the
    /// reply behind their earlier commits, so its arrival shows that this learner has received them.
    pub(super) fn probe(&self, core: &mut ZabPeerCore) {
        self.revalidate(core, PROBE_SESSION, 0);
    }

    fn send_to_leader(&self, core: &mut ZabPeerCore, packet: ZabPacket) {
        if let (LearnerStage::Active, Some(link)) = (self.stage, self.link) {
            core.send(link, packet);
        }
    }

    fn role(&self) -> ZabRole {
        let (leader, epoch) = (self.leader, self.epoch);
        if self.observer { ZabRole::Observing { leader, epoch } } else { ZabRole::Following { leader, epoch } }
    }
}

impl Learner {
    pub(in crate::zab) fn observe(&mut self, core: &mut ZabPeerCore, packet: ZabPacket) -> Result<(), RoleExitReason> {
        match packet {
            ZabPacket::Inform { zxid, payload } => {
                self.append_from_leader(core, zxid, payload)?;
                self.commit(core, zxid)
            }
            ZabPacket::InformAndActivate { zxid, designated_leader, payload } => {
                self.designated = Some(designated_leader);
                self.append_from_leader(core, zxid, payload)?;
                self.commit(core, zxid)
            }
            // PROPOSAL and COMMIT are meant for followers; an observer ignores them.
            _ => Ok(()),
        }
    }
}
