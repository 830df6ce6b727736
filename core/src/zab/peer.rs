//! The top-level state machine of a member. Switches between election, leader and learner, dispatches inputs to the
//! current role, and handles graceful shutdown.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::core::ZabPeerCore;
use super::election::{ElectionVote, FastLeaderElection};
use super::epoch::{EpochInconsistencyError, MAX_EPOCH, ZabEpochState};
use super::leader::{Leader, ReadIndexRequest};
use super::learner::Learner;
use super::members::EnsembleMembership;
use super::recent_log::InMemoryTxnLogTail;
use super::{
    AggregateLearnerStats, DiskWriteSeq, LearnerProgress, ProposeError, QuorumLinkId, RoleExitReason, ServerId,
    ZabConfig, ZabInput, ZabOutput, ZabRole, invariants,
};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{MemberTreeDigest, ServerState, TreeDigestMessage, VoteNotification, ZabPacket};

/// The initial backoff after a role ended before it served clients, in milliseconds. It doubles after each consecutive
/// failure, up to `MAX_RETRY_DELAY_MS`.
const MIN_RETRY_DELAY_MS: u64 = 10;
const MAX_RETRY_DELAY_MS: u64 = 160;
/// The maximum number of learner connections held while this server's election is still running.
const MAX_EARLY_LEARNERS: usize = 64;

/// The state that a member recovered from disk. All of it must be durable and already applied.
#[derive(Debug)]
pub struct RecoveredZabState {
    /// The contents of the epoch files.
    pub epochs: ZabEpochState,
    /// The tail of the transaction log.
    pub log: InMemoryTxnLogTail,
    /// The zxid of the oldest snapshot on disk. The log cannot be truncated below it, because the state could not be
    /// rebuilt.
    pub oldest_snapshot: Zxid,
}

#[derive(Debug)]
pub(super) enum ZabRoleState {
    Looking,
    Leading(Box<Leader>),
    Learning(Box<Learner>),
}

/// A member's refusals to sync with a leader since it last served clients (see `refusal.rs`).
#[derive(Debug, Default)]
pub(super) struct RefusedLeaderSyncState {
    pub(super) count: u32,
    /// Whether the last refusal was logged as an error about the leader's history.
    pub(super) is_reported: bool,
    /// Whether the last refusal was for a reconfiguration that this member would ignore.
    pub(super) is_for_reconfig: bool,
}

/// The Zab state machine of one ensemble member.
#[derive(Debug)]
pub struct ZabPeer {
    pub(super) core: ZabPeerCore,
    pub(super) election: FastLeaderElection,
    pub(super) state: ZabRoleState,
    pub(super) resignation: ZabShutdownState,
    /// Learners that connected before this server's election ended, each with its first packet.
    pub(super) early_learners: BTreeMap<QuorumLinkId, Option<ZabPacket>>,
    pub(super) refusals: RefusedLeaderSyncState,
    /// The time at which `early_learners` last became non-empty.
    pub(super) early_learners_since_ms: u64,
    pub(super) role_started_ms: u64,
    /// The time at which this member, in its current role, first learned that a voter has moved on to another election
    /// round or candidate (see `election/fallback.rs`). A learner that still waits for the new epoch then asks the
    /// elected server whether it leads.
    pub(super) superseded_ms: Option<u64>,
    /// The number of consecutive roles that ended before serving clients.
    failed_attempts: u32,
    /// Whether this member stays out of elections until its stalled disk recovers. It would be unable to persist a new
    /// epoch.
    suspended: bool,
    elections_ended: u64,
}

impl ZabPeer {
    /// Creates a member and starts its first election.
    ///
    /// # Errors
    /// [`EpochInconsistencyError`] if the recovered epochs are inconsistent with the log or exhausted.
    pub fn new(config: ZabConfig, recovered: RecoveredZabState, now_ms: u64) -> Result<Self, EpochInconsistencyError> {
        let RecoveredZabState { epochs, log, oldest_snapshot } = recovered;
        if epochs.accepted() >= MAX_EPOCH {
            return Err(EpochInconsistencyError::Exhausted { accepted: epochs.accepted() });
        }
        if log.last().epoch() > epochs.accepted() {
            return Err(EpochInconsistencyError::LogAboveAccepted { last: log.last(), accepted: epochs.accepted() });
        }
        let members = EnsembleMembership::new(config.server_id, config.ensemble.clone());
        let mut core = ZabPeerCore::new(config, members, epochs, log);
        core.oldest_snapshot = oldest_snapshot;
        core.log.assume_committed(core.log.provably_committed());
        core.recover_members();
        let mut peer = Self::looking(core);
        peer.start_election(now_ms, now_ms);
        Ok(peer)
    }

    /// Creates a standalone server. It leads from the start, assigns zxids after `last` (its last logged zxid),
    /// negotiates no epoch, and never steps down.
    pub fn standalone(server_id: ServerId, last: Zxid, now_ms: u64) -> Self {
        let config = ZabConfig::new(server_id, EnsembleConfig::default());
        let members = EnsembleMembership::standalone(server_id);
        // A standalone server has no learners to sync, so the window keeps no committed entries.
        let log = InMemoryTxnLogTail::new(last, Vec::new(), 0, 0);
        let mut peer = Self::looking(ZabPeerCore::new(config, members, ZabEpochState::default(), log));
        peer.state = ZabRoleState::Leading(Box::new(Leader::standalone(&peer.core, now_ms)));
        peer
    }

    fn looking(core: ZabPeerCore) -> Self {
        let election = FastLeaderElection::new(&core.config, &core.members);
        let (state, resignation) = (ZabRoleState::Looking, ZabShutdownState::None);
        ZabPeer {
            core,
            election,
            state,
            resignation,
            early_learners: BTreeMap::new(),
            refusals: RefusedLeaderSyncState::default(),
            early_learners_since_ms: 0,
            role_started_ms: 0,
            superseded_ms: None,
            failed_attempts: 0,
            suspended: false,
            elections_ended: 0,
        }
    }

    /// Handles one input. Drain the resulting actions with [`ZabPeer::poll_output`].
    pub fn handle(&mut self, now_ms: u64, input: ZabInput) {
        if self.resignation == ZabShutdownState::Done {
            return;
        }
        self.core.now_ms = now_ms;
        if let Err(reason) = self.dispatch(now_ms, input) {
            self.note_refusal(now_ms, reason);
            self.restart_election(now_ms, reason);
        }
        self.advance_join(now_ms);
        self.on_config_change(now_ms);
        self.conclude_transfer(now_ms);
        self.conclude_resignation(now_ms);
        self.conclude_election(now_ms);
        invariants::check(&self.core);
    }

    /// Returns the next action to perform, or `None` if there is none.
    pub fn poll_output(&mut self) -> Option<ZabOutput> {
        self.core.outputs.pop_front()
    }

    /// Returns the time at which [`ZabInput::Tick`] is next due, in milliseconds.
    pub fn poll_timeout(&self) -> u64 {
        let due = match &self.state {
            ZabRoleState::Looking if self.suspended => u64::MAX,
            ZabRoleState::Looking => self.election.due_ms(),
            ZabRoleState::Leading(leader) => leader.due_ms(),
            ZabRoleState::Learning(learner) => learner.due_ms(),
        };
        let due = due.min(self.disk_deadline_ms().unwrap_or(u64::MAX));
        let due = due.min(self.join_due_ms().unwrap_or(u64::MAX));
        match self.resignation {
            ZabShutdownState::None => due,
            ZabShutdownState::Draining { until_ms } => due.min(until_ms),
            ZabShutdownState::Done => u64::MAX,
        }
    }

    /// Proposes `payload` and returns its zxid, which is the value of [`ZabPeer::next_zxid`] before the call. The
    /// payload is later emitted as [`ZabOutput::Committed`]. If this member loses leadership first, the outcome is
    /// unknown.
    ///
    /// # Errors
    /// [`ProposeError::NotLeading`] if this member is not the established leader, is resigning or handing over, or
    /// has exhausted the epoch's zxid counter (which makes it step down). A reconfiguration can also fail with the
    /// other variants.
    pub fn propose(&mut self, now_ms: u64, payload: &Bytes) -> Result<Zxid, ProposeError> {
        if self.resignation != ZabShutdownState::None {
            return Err(ProposeError::NotLeading);
        }
        self.core.now_ms = now_ms;
        let ZabRoleState::Leading(leader) = &self.state else { return Err(ProposeError::NotLeading) };
        if leader.is_established() && leader.is_counter_exhausted() {
            self.restart_election(now_ms, RoleExitReason::CounterExhausted);
            return Err(ProposeError::NotLeading);
        }
        if let Some(members) = self.core.members_in(leader.next_zxid(), payload) {
            self.check_reconfig(&members)?;
        }
        match &mut self.state {
            ZabRoleState::Leading(leader) => leader.propose(&mut self.core, payload),
            _ => Err(ProposeError::NotLeading),
        }
    }

    /// Returns the zxid of the next proposal. Only meaningful on the leader.
    pub fn next_zxid(&self) -> Zxid {
        self.last_proposed().next()
    }

    /// Returns the zxid of the newest proposal on the leader, and the last logged zxid on any other member.
    pub fn last_proposed(&self) -> Zxid {
        match &self.state {
            ZabRoleState::Leading(leader) if leader.is_established() => leader.last_proposed(),
            _ => self.core.log.last(),
        }
    }

    /// Returns the number of uncommitted proposals, or 0 if this member is not the leader.
    pub fn outstanding(&self) -> usize {
        match &self.state {
            ZabRoleState::Leading(leader) => leader.outstanding(),
            _ => 0,
        }
    }

    /// Returns whether this member is a learner that has stopped reading from its leader until its disk catches up.
    pub fn has_paused_reading(&self) -> bool {
        matches!(&self.state, ZabRoleState::Learning(learner) if !learner.is_reading())
    }

    /// Returns the learner statistics, or `None` if this member is in an election or is a learner. The leader need not
    /// be established yet.
    pub fn learner_stats(&self) -> Option<AggregateLearnerStats> {
        match &self.state {
            ZabRoleState::Leading(leader) => Some(leader.learner_stats(|id| self.core.members.quorums().is_voter(id))),
            ZabRoleState::Looking | ZabRoleState::Learning(_) => None,
        }
    }

    /// Returns the progress of each connected learner. There is none unless this member is the leader.
    pub fn learner_progress(&self) -> impl Iterator<Item = LearnerProgress> {
        let leader = if let ZabRoleState::Leading(leader) = &self.state { Some(leader) } else { None };
        leader.map(|leader| leader.learner_progress()).into_iter().flatten()
    }

    /// Returns the number of elections that this member has completed since startup. A role change caused by a
    /// reconfiguration also counts as one.
    pub fn elections_ended(&self) -> u64 {
        self.elections_ended
    }

    /// Returns whether this member leads or follows a leader that compares the members' trees. A ZooKeeper leader does
    /// not.
    pub fn compares_digests(&self) -> bool {
        match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(_) => self.core.config.compares_digests,
            ZabRoleState::Learning(learner) => learner.compares_digests,
        }
    }

    /// Returns whether this member leads, or follows a leader that is known to be a Menagerie server.
    pub fn leader_runs_menagerie(&self) -> bool {
        match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(_) => true,
            ZabRoleState::Learning(learner) => learner.leader_runs_menagerie,
        }
    }

    /// Returns whether the leader and all members connected to it are known to be Menagerie servers. A learner knows
    /// the answer as of its last lag probe.
    pub fn has_only_menagerie_members(&self) -> bool {
        match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(leader) => leader.has_only_menagerie_learners(),
            ZabRoleState::Learning(learner) => learner.has_only_menagerie_members,
        }
    }

    /// Returns whether both this member and its leader have [`ZabConfig::protects_sessions`] set. False during an
    /// election and under a ZooKeeper leader. Always true on a standalone server.
    pub fn leader_protects_sessions(&self) -> bool {
        match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(leader) => leader.is_standalone() || self.core.config.protects_sessions,
            ZabRoleState::Learning(learner) => learner.protects_sessions,
        }
    }

    /// Returns whether this member leads a learner that can check only ZooKeeper's session passwords.
    pub fn has_unprotecting_learner(&self) -> bool {
        matches!(&self.state, ZabRoleState::Leading(leader) if leader.has_unprotecting_learner())
    }

    /// Returns whether this member leads, and all other configured members are connected and protect sessions.
    pub fn all_members_protect_sessions(&self) -> bool {
        matches!(&self.state, ZabRoleState::Leading(leader) if leader.all_members_protect_sessions(&self.core))
    }

    /// Sets whether learners that can check only ZooKeeper's session passwords must wait before they sync. Has an
    /// effect only on an established leader, and only until its role ends.
    pub fn delay_unprotecting_learners(&mut self, delays: bool) {
        if let ZabRoleState::Leading(leader) = &mut self.state {
            leader.delay_unprotecting_learners(&mut self.core, delays);
        }
    }

    /// Returns the time at which the last election ended, in milliseconds.
    pub fn role_started_ms(&self) -> u64 {
        self.role_started_ms
    }

    /// Returns `initLimit` in milliseconds.
    pub fn init_limit_ms(&self) -> u64 {
        self.core.config.init_ms()
    }

    /// Returns `syncLimit` in milliseconds.
    pub fn sync_limit_ms(&self) -> u64 {
        self.core.config.sync_ms()
    }

    /// Returns whether this member alone is a quorum.
    pub fn is_quorum_by_itself(&self) -> bool {
        self.core.members.quorums().are_met(|id| id == self.core.config.server_id)
    }

    /// Returns the accepted and the current epoch.
    pub fn epochs(&self) -> ZabEpochState {
        self.core.epochs
    }

    /// Returns the in-memory tail of the log.
    pub fn log(&self) -> &InMemoryTxnLogTail {
        &self.core.log
    }

    /// Returns the state that this member reports in election notifications.
    pub fn server_state(&self) -> ServerState {
        match &self.state {
            ZabRoleState::Looking => ServerState::Looking,
            ZabRoleState::Leading(leader) if leader.is_donor() => ServerState::Following,
            ZabRoleState::Leading(_) => ServerState::Leading,
            ZabRoleState::Learning(_) if self.core.members.observes() => ServerState::Observing,
            ZabRoleState::Learning(_) => ServerState::Following,
        }
    }

    fn dispatch(&mut self, now_ms: u64, input: ZabInput) -> Result<(), RoleExitReason> {
        match input {
            ZabInput::Tick => self.tick(now_ms)?,
            ZabInput::Resign => self.resign(now_ms),
            ZabInput::Damaged { reason } => self.on_damaged(now_ms, reason),
            ZabInput::Persisted { through } => self.on_persisted(now_ms, through),
            ZabInput::Notification { .. } if self.suspended => {}
            ZabInput::Notification { from, notification } => self.on_notification(now_ms, from, &notification)?,
            ZabInput::ElectionLinkUp { peer } => {
                // A suspended member must not send its vote, so pass a state other than LOOKING.
                let state = if self.suspended { ServerState::Observing } else { self.server_state() };
                self.election.link_up(now_ms, state, peer, &mut self.core.outputs);
            }
            ZabInput::ElectionLinkDown { peer } => self.election.link_down(now_ms, peer),
            ZabInput::Accepted { link } => self.on_accepted(now_ms, link),
            ZabInput::Packet { link, packet } => self.on_packet(now_ms, link, packet)?,
            ZabInput::LinkClosed { link } => {
                self.early_learners.remove(&link);
                match &mut self.state {
                    ZabRoleState::Looking => {}
                    ZabRoleState::Leading(leader) => leader.link_closed(link),
                    ZabRoleState::Learning(learner) => {
                        let leader_down = self.election.is_unreachable(learner.leader());
                        learner.link_closed(now_ms, link, leader_down)?;
                    }
                }
            }
            ZabInput::Connected { link, leader } => match &mut self.state {
                ZabRoleState::Learning(learner) => learner.connected(&mut self.core, now_ms, link, leader),
                _ => self.core.emit(ZabOutput::Disconnect { link }),
            },
            other => self.dispatch_to_role(now_ms, other)?,
        }
        Ok(())
    }

    /// Dispatches the remaining inputs. `Touched`, `DigestMismatch` and `Purging` take effect in any role. The others
    /// are ignored unless they apply to the current role.
    fn dispatch_to_role(&mut self, now_ms: u64, input: ZabInput) -> Result<(), RoleExitReason> {
        match (&mut self.state, input) {
            (ZabRoleState::Learning(learner), ZabInput::Touched(touches)) => {
                learner.on_touched(&mut self.core, &touches);
            }
            (_, ZabInput::Touched(touches)) => touches.iter().for_each(|touch| self.core.touch(touch)),
            (_, ZabInput::Digest { zxid, digest }) => self.on_own_digest(zxid, digest),
            (_, ZabInput::DigestMismatch) => self.on_digest_mismatch(),
            (ZabRoleState::Learning(learner), ZabInput::ConnectFailed { leader }) => {
                learner.connect_failed(now_ms, leader, self.election.is_unreachable(leader))?;
            }
            (ZabRoleState::Learning(learner), ZabInput::LinkActivity { link }) if learner.link() == Some(link) => {
                learner.record_activity(&self.core, now_ms);
            }
            (ZabRoleState::Leading(leader), ZabInput::LinkActivity { link }) => {
                leader.record_activity(&self.core, now_ms, link);
            }
            (ZabRoleState::Leading(leader), ZabInput::Flushed { link }) => {
                leader.on_flushed(&mut self.core, now_ms, link);
            }
            (ZabRoleState::Learning(learner), ZabInput::SnapshotReceived { link }) => {
                learner.snapshot_received(&mut self.core, link)?;
            }
            (ZabRoleState::Learning(learner), ZabInput::SnapshotMembers { link, members }) => {
                learner.snapshot_members(&self.core, link, members)?;
            }
            (ZabRoleState::Learning(learner), ZabInput::SnapshotConflicts { link }) => {
                learner.snapshot_conflicts(&self.core, link)?;
            }
            (_, ZabInput::Purging { oldest_snapshot }) => {
                self.core.oldest_snapshot = self.core.oldest_snapshot.max(oldest_snapshot);
            }
            (ZabRoleState::Learning(learner), ZabInput::Forward(request)) => learner.forward(&mut self.core, request),
            (ZabRoleState::Learning(learner), ZabInput::Revalidate { session, timeout_ms }) => {
                learner.revalidate(&mut self.core, session, timeout_ms);
            }
            (ZabRoleState::Leading(leader), ZabInput::SessionRevalidated { link, session, valid }) => {
                leader.session_revalidated(&mut self.core, link, session, valid);
            }
            (ZabRoleState::Leading(leader), ZabInput::History { link, entries }) => {
                leader.on_history(&mut self.core, now_ms, link, entries);
            }
            (ZabRoleState::Leading(leader), ZabInput::NoHistory { link }) => {
                leader.on_no_history(&mut self.core, now_ms, link);
            }
            (ZabRoleState::Leading(leader), ZabInput::AnswerSync { link }) => {
                leader.request_read(&mut self.core, ReadIndexRequest::Sync(link));
            }
            (ZabRoleState::Leading(leader), ZabInput::Probe) => {
                leader.request_read(&mut self.core, ReadIndexRequest::Probe(None));
            }
            (ZabRoleState::Leading(leader), ZabInput::TransferLeadership { to }) => {
                leader.begin_transfer(&self.core, to);
            }
            (ZabRoleState::Learning(learner), ZabInput::Probe) => learner.probe(&mut self.core),
            (ZabRoleState::Learning(_), ZabInput::FallenBehind) => return Err(RoleExitReason::FallenBehind),
            _ => {}
        }
        Ok(())
    }

    fn on_persisted(&mut self, now_ms: u64, through: DiskWriteSeq) {
        self.core.disk.persisted(now_ms, through);
        if self.suspended && !self.core.is_disk_stalled() {
            tracing::info!("disk recovered; rejoining leader election");
            self.suspended = false;
            self.start_election(now_ms, now_ms);
        }
        match &mut self.state {
            ZabRoleState::Looking => {}
            ZabRoleState::Leading(leader) => leader.on_persisted(&mut self.core, now_ms),
            ZabRoleState::Learning(learner) => learner.on_persisted(&mut self.core),
        }
        self.note_established();
    }

    fn on_notification(
        &mut self,
        now_ms: u64,
        from: ServerId,
        notification: &VoteNotification,
    ) -> Result<(), RoleExitReason> {
        self.adopt_members(now_ms, &notification.config);
        self.on_peer_epoch(now_ms, from, notification);
        if self.election.is_superseded_by(from, notification) {
            self.on_superseded(now_ms);
            if self.suspended {
                return Ok(());
            }
        }
        let state = self.server_state();
        self.election.on_notification(now_ms, state, from, notification, &mut self.core.outputs);
        match &mut self.state {
            ZabRoleState::Leading(leader) if self.election.is_in_later_round(notification) => {
                leader.on_voter_defected(&self.core, from)
            }
            ZabRoleState::Learning(learner) if self.election.is_in_later_round(notification) => {
                learner.on_later_round(from)
            }
            _ => Ok(()),
        }
    }

    fn on_own_digest(&mut self, zxid: Zxid, digest: Option<u64>) {
        let vote = MemberTreeDigest { digest, is_copy: self.core.tree.is_copy };
        match &mut self.state {
            ZabRoleState::Looking => {}
            ZabRoleState::Leading(leader) => leader.on_digest_vote(&mut self.core, None, zxid, vote),
            ZabRoleState::Learning(learner) => {
                learner.send_digest(&mut self.core, zxid, TreeDigestMessage::Report(vote));
            }
        }
    }

    fn on_digest_mismatch(&mut self) {
        self.core.tree.is_suspect = self.core.config.compares_digests;
        let zxid = self.core.log.delivered();
        match &mut self.state {
            ZabRoleState::Looking => {}
            ZabRoleState::Leading(leader) => leader.compare_digests_soon(&mut self.core),
            ZabRoleState::Learning(learner) => learner.send_digest(&mut self.core, zxid, TreeDigestMessage::Mismatch),
        }
    }

    /// Returns the time at which a stalled disk ends the current role. A leader that is a quorum by itself never steps
    /// down for this reason, because no other member could replace it.
    fn disk_deadline_ms(&self) -> Option<u64> {
        let requires_disk = match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(_) => !self.is_quorum_by_itself(),
            ZabRoleState::Learning(learner) => learner.requires_disk_progress(),
        };
        if requires_disk { self.core.disk_stall_deadline_ms() } else { None }
    }

    fn tick(&mut self, now_ms: u64) -> Result<(), RoleExitReason> {
        if self.disk_deadline_ms().is_some_and(|at| at <= now_ms) {
            return Err(RoleExitReason::DiskStalled);
        }
        self.check_join(now_ms)?;
        match &mut self.state {
            ZabRoleState::Looking if self.suspended => Ok(()),
            ZabRoleState::Looking => {
                self.election.tick(now_ms, &mut self.core.outputs);
                Ok(())
            }
            ZabRoleState::Leading(leader) => leader.tick(&mut self.core, now_ms),
            ZabRoleState::Learning(learner) => learner.tick(&mut self.core, now_ms),
        }
    }

    fn on_accepted(&mut self, now_ms: u64, link: QuorumLinkId) {
        match &mut self.state {
            ZabRoleState::Leading(leader) if !leader.is_donor() => leader.on_accepted(&self.core, now_ms, link),
            // Other members may finish the election first and connect before this server knows that it won.
            ZabRoleState::Looking if self.early_learners.len() < MAX_EARLY_LEARNERS && !self.suspended => {
                if self.early_learners.is_empty() {
                    self.early_learners_since_ms = now_ms;
                }
                self.early_learners.insert(link, None);
            }
            _ => self.core.emit(ZabOutput::Disconnect { link }),
        }
    }

    fn on_packet(&mut self, now_ms: u64, link: QuorumLinkId, packet: ZabPacket) -> Result<(), RoleExitReason> {
        match &mut self.state {
            ZabRoleState::Leading(leader) => leader.on_packet(&mut self.core, now_ms, link, packet)?,
            ZabRoleState::Learning(learner) => learner.on_packet(&mut self.core, now_ms, link, packet)?,
            ZabRoleState::Looking => match self.early_learners.get_mut(&link) {
                Some(first @ None) => *first = Some(packet),
                Some(Some(_)) => {
                    // Protocol violation: a learner must wait for LEADERINFO before it sends a second packet.
                    self.early_learners.remove(&link);
                    self.core.emit(ZabOutput::Disconnect { link });
                }
                None => {}
            },
        }
        self.note_established();
        Ok(())
    }

    /// Once the leader is established, records its epoch for replies to members that join later.
    fn note_established(&mut self) {
        let established = match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(leader) => leader.is_established(),
            ZabRoleState::Learning(learner) => learner.is_serving(),
        };
        if established {
            self.refusals = RefusedLeaderSyncState::default();
            self.election.established(self.core.epochs.current());
        }
    }

    fn conclude_election(&mut self, now_ms: u64) {
        while matches!(self.state, ZabRoleState::Looking)
            && self.resignation == ZabShutdownState::None
            && !self.suspended
        {
            let Some(vote) = self.election.decision(now_ms) else { return };
            let offers_history = self.election.may_have_older_log(&vote);
            self.election.finish(now_ms, vote);
            self.election.announce_victory(&mut self.core.outputs);
            if let Err(reason) = self.enter_role(now_ms, vote, offers_history) {
                self.restart_election(now_ms, reason);
            }
        }
    }

    pub(super) fn enter_role(
        &mut self,
        now_ms: u64,
        vote: ElectionVote,
        offers_history: bool,
    ) -> Result<(), RoleExitReason> {
        self.elections_ended += 1;
        (self.role_started_ms, self.superseded_ms) = (now_ms, None);
        let early_learners = std::mem::take(&mut self.early_learners);
        tracing::info!(leader = vote.leader, round = vote.round, winning_vote_zxid = %vote.zxid, "election finished");
        if vote.leader != self.core.config.server_id {
            for link in early_learners.into_keys() {
                self.core.emit(ZabOutput::Disconnect { link });
            }
            let learner = Learner::new(&mut self.core, now_ms, &vote, offers_history);
            self.state = ZabRoleState::Learning(Box::new(learner));
            return Ok(());
        }
        self.state = ZabRoleState::Leading(Box::new(Leader::new(&mut self.core, now_ms)));
        // Register all early connections before handling any packet. If a packet makes the leader step down, all of
        // them are then closed.
        for link in early_learners.keys() {
            self.on_accepted(now_ms, *link);
        }
        for (link, first) in early_learners {
            if let Some(packet) = first {
                self.on_packet(now_ms, link, packet)?;
            }
        }
        Ok(())
    }

    pub(super) fn restart_election(&mut self, now_ms: u64, reason: RoleExitReason) {
        if matches!(&self.state, ZabRoleState::Learning(learner) if learner.awaits_leader_info()) {
            // Do not rejoin this winner for as long as the failed attempt took. The other learners' attempts then time
            // out too, and a quorum is free to elect another server.
            self.election.avoid_leader(now_ms + now_ms.saturating_sub(self.role_started_ms));
        }
        let progress = self.join_progress();
        if let Some(served) = self.leave_role(reason)
            && self.resignation == ZabShutdownState::None
        {
            if reason == RoleExitReason::DiskTooSlow {
                self.election.yield_turn();
            } else if !served {
                self.election.on_role_failed(progress, reason == RoleExitReason::Superseded);
            }
            self.failed_attempts = if served { 0 } else { self.failed_attempts + 1 };
            let pause = match self.failed_attempts {
                0 => 0,
                failed_attempts => (MIN_RETRY_DELAY_MS << (failed_attempts - 1).min(8)).min(MAX_RETRY_DELAY_MS),
            };
            self.start_election(now_ms, now_ms + pause);
        }
    }

    /// Ends the current role. Returns whether it had served clients, or `None` if there was no role.
    pub(super) fn leave_role(&mut self, reason: RoleExitReason) -> Option<bool> {
        let (served, links): (bool, Vec<QuorumLinkId>) = match &self.state {
            ZabRoleState::Looking => return None,
            ZabRoleState::Leading(leader) => (leader.is_established(), leader.links().collect()),
            ZabRoleState::Learning(learner) => (learner.is_serving(), learner.link().into_iter().collect()),
        };
        if reason == RoleExitReason::DiskStalled {
            tracing::error!(%reason, "disk stalled; this member is out of service until the disk recovers");
        } else if matches!(reason, RoleExitReason::DiskTooSlow | RoleExitReason::FallenBehind) {
            tracing::warn!(%reason, "this member stops leading, following or observing");
        } else {
            tracing::info!(%reason, "this member stops leading, following or observing");
        }
        for link in links {
            self.core.emit(ZabOutput::Disconnect { link });
        }
        if served {
            self.core.emit(ZabOutput::RoleChanged(ZabRole::Looking));
        }
        // A leader retains log entries for its learners, and nothing else would end that retention.
        self.core.log.keep_after(None);
        self.state = ZabRoleState::Looking;
        Some(served)
    }

    pub(super) fn start_election(&mut self, now_ms: u64, not_before_ms: u64) {
        self.suspended = self.core.is_disk_stalled();
        if self.suspended {
            return;
        }
        let log_position = (self.core.advertised_last_zxid(), self.core.epochs.current());
        let candidacy = self.core.members.candidacy(self.failed_attempts > 0);
        self.election.set_members(&self.core.members);
        self.election.begin(now_ms, not_before_ms, log_position, candidacy, &mut self.core.outputs);
    }

    /// Returns this member's server id.
    pub fn server_id(&self) -> ServerId {
        self.core.config.server_id
    }

    /// Fast-forwards the current epoch to `counter`, as if that transaction were committed on every member.
    #[cfg(test)]
    pub(crate) fn skip_to(&mut self, counter: u32) {
        let last = Zxid::new(self.core.epochs.current(), counter);
        self.core.log.reset(last);
        match &mut self.state {
            ZabRoleState::Looking => {}
            ZabRoleState::Leading(leader) => leader.skip_to(last),
            ZabRoleState::Learning(learner) => learner.skip_to(last),
        }
    }
}

/// The progress of a graceful shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ZabShutdownState {
    /// No shutdown was requested.
    None,
    /// The member has stopped proposing, and finishes by `until_ms` at the latest.
    Draining { until_ms: u64 },
    /// The shutdown is complete. The member ignores inputs and emits nothing.
    Done,
}

impl ZabPeer {
    pub(super) fn resign(&mut self, now_ms: u64) {
        if self.resignation == ZabShutdownState::None {
            let until_ms = now_ms + self.core.config.tick_ms / 2;
            tracing::info!(outstanding = self.outstanding(), "resigning from the ensemble for shutdown");
            self.resignation = ZabShutdownState::Draining { until_ms };
        }
    }

    /// Completes the shutdown once no proposal can still commit, or the deadline has passed.
    pub(super) fn conclude_resignation(&mut self, now_ms: u64) {
        let ZabShutdownState::Draining { until_ms } = self.resignation else { return };
        let (serves, may_commit_more) = match &self.state {
            ZabRoleState::Looking => (false, false),
            ZabRoleState::Learning(learner) => (learner.is_serving(), false),
            ZabRoleState::Leading(leader) => {
                let commits = leader.is_established() && leader.handover().is_none();
                (leader.is_established(), commits && leader.outstanding() > 0)
            }
        };
        if may_commit_more && now_ms < until_ms {
            return;
        }
        // The caller closes the links, because the last commits may still be queued on them.
        if serves {
            self.core.emit(ZabOutput::RoleChanged(ZabRole::Looking));
        }
        self.core.emit(ZabOutput::Resigned);
        (self.state, self.resignation) = (ZabRoleState::Looking, ZabShutdownState::Done);
        self.early_learners.clear();
    }
}
