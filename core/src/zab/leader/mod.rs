//! The leader role: agrees on an epoch, syncs a quorum to its history, then orders transactions.
//!
//! ```text
//! Discovery                 collect the accepted epochs of a quorum
//! PersistingAcceptedEpoch   make the new epoch durable locally
//! AwaitingEpochAcks         collect ACKEPOCH from a quorum
//! PersistingCurrentEpoch    make currentEpoch durable locally
//! Synchronization           collect NEWLEADER ACKs from a quorum
//! Broadcast                 propose and commit (the leader is established)
//! ```

mod admission;
mod broadcast;
mod digests;
mod discovery;
mod feed;
mod history;
mod liveness;
mod read_index;
mod synchronization;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use super::broadcast::ProposalTracker;
use super::core::ZabPeerCore;
use super::{DiskWriteSeq, QuorumLinkId, RoleExitReason, ServerId, ZabOutput};
use crate::wire::Zxid;
use crate::wire::quorum::ZabPacket;
use digests::DigestComparisonScheduler;
use feed::LearnerSendState;
use read_index::{LearnerPingTracker, ReadIndexQueue};
use transfer::LeadershipTransfer;

pub use liveness::{AggregateLearnerStats, LearnerProgress};
pub(super) use read_index::ReadIndexRequest;
pub(super) use transfer::LeadershipTransferDecision;
pub use transfer::LeadershipTransferError;

/// A learner's progress through discovery and sync, as seen by the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LearnerHandlerStage {
    /// Connected, but no FOLLOWERINFO or OBSERVERINFO was received yet.
    Unidentified,
    /// The learner has identified itself. LEADERINFO was not sent yet.
    Registered,
    /// LEADERINFO was sent; waiting for ACKEPOCH.
    EpochProposed,
    /// ACKEPOCH was received. The learner's log ends at `last`.
    EpochAcked { last: Zxid },
    /// The on-disk log is being searched for the learner's last transaction. No sync packet has been sent.
    SearchingLog,
    /// The history is being sent, starting with a snapshot if `by_snapshot`. Its last zxid, `until`, is fixed at the
    /// start. Otherwise a learner that is slower than the write rate would never finish syncing.
    CatchingUp { until: Zxid, by_snapshot: bool },
    /// The history and NEWLEADER were sent; waiting for the ACK.
    NewLeaderSent { by_snapshot: bool },
    /// The learner has acknowledged NEWLEADER, so the history is durable on its disk.
    Synced,
    /// UPTODATE was sent, so the learner may serve clients.
    Active,
}

/// The leader's state for one connected learner, like ZooKeeper's `LearnerHandler`.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct LearnerHandler {
    id: ServerId,
    observer: bool,
    /// The version of the learner's active configuration.
    members_version: i64,
    stage: LearnerHandlerStage,
    /// The time at which the learner connected.
    connected_at_ms: u64,
    timeout_at_ms: u64,
    feed: LearnerSendState,
    /// The last zxid that the learner acknowledged.
    acked: Zxid,
    /// The start of the current wait for an ACK, or `None` if no ACK is outstanding.
    awaiting_ack_since_ms: Option<u64>,
    /// The zxid whose commit must precede UPTODATE, such as the last one that the learner's fuzzy snapshot may reflect.
    up_to_date_after: Zxid,
    /// Whether the learner is known to be a Menagerie server.
    runs_menagerie: bool,
    /// Whether the learner exchanges DIGEST packets.
    compares_digests: bool,
    /// Whether the learner can check unguessable session passwords.
    protects_sessions: bool,
    /// Whether the learner has reported that it does not apply reconfigurations. ZooKeeper never reports this.
    ignores_reconfig: bool,
    /// Whether the learner waits for a snapshot that the leader withholds because its tree is disputed.
    is_snapshot_withheld: bool,
    /// Whether the sync on this link began with a snapshot.
    was_sent_snapshot: bool,
    pings: LearnerPingTracker,
    /// Whether the learner is a voter that has offered its log, in case it is more recent than the leader's.
    offers_history: bool,
    /// The learner's `currentEpoch` and last zxid, if they are ahead of the leader's during discovery.
    newer_history: Option<(i32, Zxid)>,
}

impl LearnerHandler {
    /// Returns whether the learner has been sent NEWLEADER and so receives new transactions and pings.
    fn is_in_broadcast(&self) -> bool {
        matches!(
            self.stage,
            LearnerHandlerStage::NewLeaderSent { .. } | LearnerHandlerStage::Synced | LearnerHandlerStage::Active
        )
    }

    /// Returns whether the leader has started to send transactions to this learner, as part of a sync or after it.
    fn is_fed(&self) -> bool {
        self.is_in_broadcast() || matches!(self.stage, LearnerHandlerStage::CatchingUp { .. })
    }

    /// Returns whether a SNAP sync (`by_snapshot`) or a DIFF/TRUNC sync (otherwise) is in progress.
    fn is_syncing(&self, by_snapshot: bool) -> bool {
        match self.stage {
            LearnerHandlerStage::NewLeaderSent { by_snapshot: has }
            | LearnerHandlerStage::CatchingUp { by_snapshot: has, .. } => has == by_snapshot,
            LearnerHandlerStage::SearchingLog => !by_snapshot,
            _ => false,
        }
    }

    /// Returns whether the leader still waits for the ACK of NEWLEADER, or for a follower's first ACK of a proposal.
    ///
    /// Sending new transactions must not restart the learner's timeout meanwhile. Otherwise a silent learner would stay
    /// connected under steady writes, and a leader that has lost its quorum would not step down.
    fn needs_reply_to_stay_connected(&self) -> bool {
        match self.stage {
            LearnerHandlerStage::NewLeaderSent { .. } => true,
            LearnerHandlerStage::Active => !self.observer && self.acked == Zxid::ZERO,
            _ => false,
        }
    }

    /// Returns whether this is a follower that has finished syncing and acknowledges proposals.
    fn is_synced(&self) -> bool {
        !self.observer && matches!(self.stage, LearnerHandlerStage::Synced | LearnerHandlerStage::Active)
    }
}

/// The leader's progress from election to broadcast.
#[derive(Debug)]
enum LeaderPhase {
    Discovery {
        accepted: BTreeMap<ServerId, u32>,
        highest: u32,
    },
    PersistingAcceptedEpoch {
        seq: DiskWriteSeq,
    },
    /// Waiting for ACKEPOCH from a quorum. `accepted_by` maps each member that accepted the epoch to its last zxid.
    AwaitingEpochAcks {
        accepted_by: BTreeMap<ServerId, Zxid>,
    },
    PersistingCurrentEpoch {
        seq: DiskWriteSeq,
    },
    Synchronization,
    Broadcast,
    /// This member is not a leader. It only sends its history to the elected server: see [`super::join`].
    Donating,
}

/// The reason for disconnecting a learner. Other learners are unaffected.
type LearnerDisconnectReason = &'static str;

/// The Zab state of a member from winning an election until it stops leading, like ZooKeeper's `Leader`.
#[derive(Debug)]
pub(super) struct Leader {
    phase: LeaderPhase,
    standalone: bool,
    epoch: u32,
    learners: BTreeMap<QuorumLinkId, LearnerHandler>,
    /// Members that have synced with this leader. Only their ACKs count.
    synced_members: BTreeSet<ServerId>,
    /// Voters that started a later election round and have not reconnected since.
    defectors: BTreeSet<ServerId>,
    /// Learners that could not be synced from the on-disk log and need a snapshot.
    needs_snapshot: BTreeSet<ServerId>,
    broadcast: ProposalTracker,
    digests: DigestComparisonScheduler,
    /// The leader designated by each reconfiguration of this epoch, keyed by the reconfiguration's zxid.
    designated: BTreeMap<Zxid, ServerId>,
    /// The last time at which a quorum was synced.
    had_quorum_ms: u64,
    /// The successor, if a committed reconfiguration designated another server as leader.
    handover: Option<ServerId>,
    /// The transfer of leadership that an operator has requested.
    transfer: Option<LeadershipTransfer>,
    reads: ReadIndexQueue,
    /// Before the leader is established: the time since which the connected voters have not been a quorum.
    quorum_missing_since_ms: Option<u64>,
    /// While the disk backlog is full: a proposal that is not durable locally, and the time since which it has been
    /// durable on a quorum of followers.
    disk_lag: Option<(Zxid, Option<u64>)>,
    /// While set, the leader pauses the handshake, before LEADERINFO, of learners that do not support unguessable
    /// session passwords, such as ZooKeeper servers.
    delays_unprotecting_learners: bool,
    phase_deadline_ms: u64,
    ping_at_ms: u64,
    check_at_ms: u64,
}

impl Leader {
    pub(super) fn new(core: &mut ZabPeerCore, now_ms: u64) -> Self {
        let accepted = core.epochs.accepted();
        let known = BTreeMap::from([(core.config.server_id, accepted)]);
        let highest = accepted.max(core.epoch_to_exceed);
        let mut leader = Self::in_phase(core, now_ms, LeaderPhase::Discovery { accepted: known, highest });
        leader.choose_epoch(core);
        leader.track_quorum(core, now_ms);
        leader
    }

    fn in_phase(core: &ZabPeerCore, now_ms: u64, phase: LeaderPhase) -> Self {
        Leader {
            phase,
            standalone: false,
            epoch: 0,
            learners: BTreeMap::new(),
            synced_members: BTreeSet::new(),
            defectors: BTreeSet::new(),
            needs_snapshot: BTreeSet::new(),
            broadcast: ProposalTracker::new(core.log.last()),
            digests: DigestComparisonScheduler::default(),
            designated: BTreeMap::new(),
            had_quorum_ms: now_ms,
            handover: None,
            transfer: None,
            reads: ReadIndexQueue::default(),
            quorum_missing_since_ms: None,
            disk_lag: None,
            delays_unprotecting_learners: false,
            phase_deadline_ms: now_ms + core.config.init_ms(),
            ping_at_ms: now_ms + core.config.tick_ms / 2,
            check_at_ms: now_ms + core.config.tick_ms,
        }
    }

    /// Creates the leader of a standalone server. It skips epoch negotiation, and zxids continue from the last logged
    /// transaction.
    pub(super) fn standalone(core: &ZabPeerCore, now_ms: u64) -> Self {
        let mut leader = Self::in_phase(core, now_ms, LeaderPhase::Broadcast);
        leader.standalone = true;
        leader.epoch = core.log.last().epoch();
        leader.synced_members.insert(core.config.server_id);
        leader
    }

    /// Starts sending this member's log and `currentEpoch` to server `id`, whose log ends at `last`.
    pub(super) fn donor(core: &mut ZabPeerCore, now_ms: u64, (id, link): (ServerId, QuorumLinkId), last: Zxid) -> Self {
        let mut donor = Self::in_phase(core, now_ms, LeaderPhase::Donating);
        (donor.epoch, donor.phase_deadline_ms) = (core.epochs.current(), u64::MAX);
        donor.on_accepted(core, now_ms, link);
        if let Some(recipient) = donor.learners.get_mut(&link) {
            (recipient.id, recipient.observer, recipient.stage) = (id, false, LearnerHandlerStage::EpochAcked { last });
            // The recipient asks only if its active configuration is at least as recent as this member's.
            recipient.members_version = core.members.current().version;
        }
        donor.synchronize(core, now_ms, link);
        donor
    }

    pub(super) fn is_donor(&self) -> bool {
        matches!(self.phase, LeaderPhase::Donating)
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.standalone
    }

    pub(super) fn is_established(&self) -> bool {
        matches!(self.phase, LeaderPhase::Broadcast)
    }

    pub(super) fn is_synchronizing(&self) -> bool {
        matches!(self.phase, LeaderPhase::Synchronization)
    }

    /// Returns the successor, if a committed reconfiguration designated another server as leader.
    pub(super) fn handover(&self) -> Option<ServerId> {
        self.handover
    }

    /// Returns whether server `id` is a synced follower. It need not be a voter yet.
    pub(super) fn has_synced(&self, id: ServerId) -> bool {
        self.learners.values().any(|learner| learner.id == id && learner.is_synced())
    }

    /// Returns whether the learner on `link` has reported that it does not apply reconfigurations.
    pub(super) fn ignores_reconfig(&self, link: QuorumLinkId) -> bool {
        self.learners.get(&link).is_some_and(|learner| learner.ignores_reconfig)
    }

    /// Returns the id of a connected learner that does not apply reconfigurations.
    pub(super) fn learner_ignoring_reconfig(&self) -> Option<ServerId> {
        self.learners.values().find(|learner| learner.ignores_reconfig).map(|learner| learner.id)
    }

    /// Returns whether server `id` has finished syncing, as a follower or as an observer.
    pub(super) fn has_caught_up(&self, id: ServerId) -> bool {
        self.learners.values().any(|learner| {
            learner.id == id && matches!(learner.stage, LearnerHandlerStage::Synced | LearnerHandlerStage::Active)
        })
    }

    #[cfg(test)]
    pub(super) fn skip_to(&mut self, last: Zxid) {
        self.broadcast = ProposalTracker::new(last);
        self.learners.values_mut().for_each(|learner| learner.feed.begin_after(last));
    }

    pub(super) fn links(&self) -> impl Iterator<Item = QuorumLinkId> {
        self.learners.keys().copied()
    }

    pub(super) fn on_accepted(&mut self, core: &ZabPeerCore, now_ms: u64, link: QuorumLinkId) {
        let learner = LearnerHandler {
            id: 0,
            observer: true,
            members_version: 0,
            stage: LearnerHandlerStage::Unidentified,
            connected_at_ms: now_ms,
            timeout_at_ms: now_ms + core.config.init_ms(),
            feed: LearnerSendState::default(),
            acked: Zxid::ZERO,
            awaiting_ack_since_ms: None,
            up_to_date_after: Zxid::ZERO,
            runs_menagerie: false,
            compares_digests: false,
            protects_sessions: false,
            ignores_reconfig: false,
            is_snapshot_withheld: false,
            was_sent_snapshot: false,
            pings: LearnerPingTracker::default(),
            offers_history: false,
            newer_history: None,
        };
        self.learners.insert(link, learner);
    }

    pub(super) fn link_closed(&mut self, link: QuorumLinkId) {
        if let Some(LearnerHandler { id, observer, stage, .. }) = self.remove_learner(link)
            && stage != LearnerHandlerStage::Unidentified
        {
            tracing::warn!(learner = id, observer, link, "learner connection closed");
        }
    }

    fn remove_learner(&mut self, link: QuorumLinkId) -> Option<LearnerHandler> {
        let learner = self.learners.remove(&link)?;
        if learner.stage == LearnerHandlerStage::SearchingLog {
            // The connection ended while the on-disk log was being searched for this learner, and the next search could
            // time out too. Use a snapshot next time.
            self.needs_snapshot.insert(learner.id);
        }
        Some(learner)
    }

    pub(super) fn on_packet(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        packet: ZabPacket,
    ) -> Result<(), RoleExitReason> {
        let Some(learner) = self.learners.get(&link) else { return Ok(()) };
        let stage = learner.stage;
        let result = match (stage, packet) {
            (LearnerHandlerStage::Unidentified, ZabPacket::FollowerInfo { zxid, info }) => {
                self.register(core, link, zxid, &info, false)?
            }
            (LearnerHandlerStage::Unidentified, ZabPacket::ObserverInfo { zxid, info }) => {
                self.register(core, link, zxid, &info, true)?
            }
            (LearnerHandlerStage::EpochProposed, ZabPacket::AckEpoch { zxid, current_epoch }) => {
                self.on_ack_epoch(core, now_ms, link, zxid, current_epoch)
            }
            (LearnerHandlerStage::NewLeaderSent { .. }, ZabPacket::Ack { zxid }) => {
                self.on_new_leader_ack(core, now_ms, link, zxid)
            }
            (LearnerHandlerStage::Synced | LearnerHandlerStage::Active, packet) => {
                self.on_broadcast_packet(core, now_ms, link, packet)
            }
            _ => Err("unexpected packet from learner"),
        };
        match result {
            Ok(()) => self.record_activity(core, now_ms, link),
            Err(reason) => self.disconnect_learner(core, link, reason),
        }
        Ok(())
    }

    /// Resets the learner's timeout because it showed activity.
    pub(super) fn record_activity(&mut self, core: &ZabPeerCore, now_ms: u64, link: QuorumLinkId) {
        if let Some(learner) = self.learners.get_mut(&link) {
            // ZooKeeper learners do not reply to PING before UPTODATE, so `initLimit` applies until then.
            let active = learner.stage == LearnerHandlerStage::Active;
            learner.timeout_at_ms = now_ms + if active { core.config.sync_ms() } else { core.config.init_ms() };
            let timeout_at_ms = learner.timeout_at_ms;
            if matches!(self.phase, LeaderPhase::Synchronization) && self.has_syncing_quorum(core) {
                self.phase_deadline_ms = timeout_at_ms;
                // A ZooKeeper learner that has synced is silent until UPTODATE, however long the others take.
                for learner in self.learners.values_mut() {
                    if learner.stage == LearnerHandlerStage::Synced && !learner.runs_menagerie {
                        learner.timeout_at_ms = timeout_at_ms;
                    }
                }
            }
        }
    }

    /// Returns whether synced and syncing members together form a quorum. If so, learner activity extends the deadline
    /// of the synchronization phase: a slow transfer may exceed `initLimit`, but a stalled one still times out.
    fn has_syncing_quorum(&self, core: &ZabPeerCore) -> bool {
        let in_sync_phase = |learner: &LearnerHandler| learner.is_syncing(true) || learner.is_syncing(false);
        let syncing: BTreeSet<ServerId> =
            self.learners.values().filter(|it| in_sync_phase(it)).map(|it| it.id).collect();
        core.members.quorums().are_met(|id| self.synced_members.contains(&id) || syncing.contains(&id))
    }

    /// Advances the leader after local writes became durable.
    pub(super) fn on_persisted(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        match self.phase {
            LeaderPhase::PersistingAcceptedEpoch { seq } if core.disk.is_persisted(seq) => {
                self.on_accepted_epoch_persisted(core, now_ms);
            }
            LeaderPhase::PersistingCurrentEpoch { seq } if core.disk.is_persisted(seq) => {
                self.start_synchronization(core, now_ms);
            }
            LeaderPhase::Broadcast => {
                if let Some(zxid) = self.broadcast.persisted(|seq| core.disk.is_persisted(seq)) {
                    self.record_ack(core, core.config.server_id, zxid, now_ms);
                }
            }
            _ => {}
        }
    }

    fn disconnect_learner(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, reason: LearnerDisconnectReason) {
        if let Some(learner) = self.remove_learner(link) {
            tracing::warn!(learner = learner.id, link, reason, "disconnecting learner");
            core.emit(ZabOutput::Disconnect { link });
        }
    }

    /// Returns the links of the learners that match `predicate`.
    fn links_where(&self, predicate: impl Fn(&LearnerHandler) -> bool) -> Vec<QuorumLinkId> {
        self.learners.iter().filter(|(_, learner)| predicate(learner)).map(|(link, _)| *link).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]
    use super::*;
    use crate::zab::epoch::ZabEpochState;
    use crate::zab::members::EnsembleMembership;
    use crate::zab::recent_log::InMemoryTxnLogTail;
    use crate::zab::{ProposeError, RecoveredZabState, ZabConfig, ZabPeer};

    /// Returns member 1 as the established leader of epoch 1, with a log that ends at `last` and without learners.
    pub(super) fn leader_of_epoch_one(config: ZabConfig, last: Zxid) -> (ZabPeerCore, Leader) {
        let members = EnsembleMembership::new(1, config.ensemble.clone());
        let log = InMemoryTxnLogTail::new(last, Vec::new(), 9, 99);
        let core = ZabPeerCore::new(config, members, ZabEpochState::new(1, 1).unwrap(), log);
        let leader = Leader { epoch: 1, ..Leader::in_phase(&core, 0, LeaderPhase::Broadcast) };
        (core, leader)
    }

    fn single_member_config() -> ZabConfig {
        ZabConfig::new(1, "server.1=a:1:2".parse().unwrap())
    }

    #[test]
    fn exhausted_counter_ends_the_epoch_unless_standalone() {
        let (mut core, mut leader) = leader_of_epoch_one(single_member_config(), Zxid::new(1, u32::MAX - 1));
        assert!(leader.is_counter_exhausted());
        leader.standalone = true;
        assert!(!leader.is_counter_exhausted());
        for counter in [u32::MAX, 0, 1] {
            assert_eq!(leader.propose(&mut core, &bytes::Bytes::new()).unwrap().counter(), counter);
        }
    }

    #[test]
    fn only_a_leader_proposes() {
        let log = InMemoryTxnLogTail::new(Zxid::ZERO, Vec::new(), 9, 99);
        let recovered = RecoveredZabState { epochs: ZabEpochState::default(), log, oldest_snapshot: Zxid::ZERO };
        let mut peer = ZabPeer::new(single_member_config(), recovered, 0).unwrap();
        let refused = peer.propose(0, &bytes::Bytes::new()).unwrap_err();
        assert_eq!(refused, ProposeError::NotLeading);
    }
}
