//! The leader's view of learner health: pings, timeouts, the quorum check, and statistics for monitoring.

use super::{Leader, LeaderPhase, LearnerHandler, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::zab::core::ZabPeerCore;
use crate::zab::{RoleExitReason, ServerId};

impl Leader {
    pub(in crate::zab) fn due_ms(&self) -> u64 {
        if self.is_standalone() {
            return u64::MAX;
        }
        let next_check_ms = if self.is_established() { self.check_at_ms } else { self.phase_deadline_ms };
        let learner_timeout_ms = self.learners.values().map(|learner| learner.timeout_at_ms).min().unwrap_or(u64::MAX);
        next_check_ms.min(self.ping_at_ms).min(learner_timeout_ms).min(self.transfer_deadline_ms())
    }

    pub(in crate::zab) fn tick(&mut self, core: &mut ZabPeerCore, now_ms: u64) -> Result<(), RoleExitReason> {
        if !self.is_established() && now_ms >= self.phase_deadline_ms {
            return Err(RoleExitReason::NoQuorumInTime);
        }
        if now_ms >= self.ping_at_ms {
            self.ping_at_ms = now_ms + core.config.tick_ms / 2;
            self.disconnect_slow_learners(core, now_ms);
            for link in self.links_where(LearnerHandler::is_in_broadcast) {
                self.send_ping(core, link);
            }
            // A reconfiguration may have changed the quorum that the requests need.
            self.advance_reads(core);
            self.check_own_disk(core, now_ms)?;
        }
        for link in self.links_where(|learner| now_ms >= learner.timeout_at_ms) {
            self.disconnect_learner(core, link, "learner sent nothing within initLimit or syncLimit");
            self.check_at_ms = now_ms;
        }
        self.abandon_slow_log_reads(core, now_ms);
        self.advance_digest_rounds(core);
        if self.is_established() && now_ms >= self.check_at_ms {
            self.check_at_ms = now_ms + core.config.tick_ms;
            self.check_quorum(core, now_ms)?;
        }
        Ok(())
    }

    /// Disconnects learners with an ACK overdue by `syncLimit`. A learner with a stalled disk would otherwise block its
    /// clients' writes forever. Also disconnects ZooKeeper learners that lag by `syncLimit`, so that they stop serving.
    fn disconnect_slow_learners(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        let limit = core.config.sync_ms();
        let slow = self.links_where(|learner| {
            learner.stage == LearnerHandlerStage::Active
                && learner.awaiting_ack_since_ms.is_some_and(|since| now_ms >= since + limit)
        });
        for link in slow {
            self.disconnect_learner(core, link, "learner did not acknowledge a proposal within syncLimit");
        }
        let committed = core.log.delivered();
        let lagging: Vec<_> = (self.learners.iter_mut())
            .filter_map(|(link, learner)| learner.pings.sample_lag(committed, now_ms, limit).then_some(*link))
            .collect();
        for link in lagging {
            self.disconnect_learner(core, link, "learner is more than syncLimit behind");
        }
    }

    /// Steps down if commits are paused for the leader's own disk, and that disk is a tick behind a quorum of
    /// followers. As a follower, this member delays no commit.
    fn check_own_disk(&mut self, core: &ZabPeerCore, now_ms: u64) -> Result<(), RoleExitReason> {
        if !self.is_established() || !core.is_disk_backlog_full() {
            self.disk_lag = None;
            return Ok(());
        }
        let own = self.broadcast.acked(core.config.server_id);
        let (zxid, since_ms) =
            self.disk_lag.filter(|(zxid, _)| own < *zxid).unwrap_or((self.broadcast.last_proposed(), None));
        let is_ahead = core.members.quorums().are_met(|id| self.has_synced(id) && self.broadcast.acked(id) >= zxid);
        let since_ms = is_ahead.then(|| since_ms.unwrap_or(now_ms));
        self.disk_lag = Some((zxid, since_ms));
        let is_too_slow = since_ms.is_some_and(|since_ms| now_ms >= since_ms + core.config.tick_ms);
        if is_too_slow { Err(RoleExitReason::DiskTooSlow) } else { Ok(()) }
    }

    /// Records that a voter has started a later election round. Steps down if the leader is not established and the
    /// remaining voters cannot form a quorum. Waiting for `initLimit` would only keep this server out of the next
    /// election, which may need its vote or its history.
    pub(in crate::zab) fn on_voter_defected(
        &mut self,
        core: &ZabPeerCore,
        voter: ServerId,
    ) -> Result<(), RoleExitReason> {
        self.defectors.insert(voter);
        let quorum_possible = core.members.quorums().are_met(|id| !self.defectors.contains(&id));
        let may_continue = self.is_established() || self.is_donor() || quorum_possible;
        if may_continue { Ok(()) } else { Err(RoleExitReason::VotersDefected) }
    }

    /// Steps down if the leader has lost its quorum, since another leader may be about to be elected.
    ///
    /// Synced followers count. A follower that is still syncing counts for as long as its sync takes, but only if it
    /// connected within `initLimit` of the last time a synced quorum existed. Otherwise followers that keep
    /// reconnecting without finishing a sync would sustain a leader that cannot commit.
    fn check_quorum(&mut self, core: &ZabPeerCore, now_ms: u64) -> Result<(), RoleExitReason> {
        debug_assert!(matches!(self.phase, LeaderPhase::Broadcast));
        let me = core.config.server_id;
        let is_met = |follows: &dyn Fn(&LearnerHandler) -> bool| {
            let is_present =
                |id| id == me || self.learners.values().any(|learner| learner.id == id && follows(learner));
            core.members.quorums().are_met(is_present)
        };
        if is_met(&LearnerHandler::is_synced) {
            self.had_quorum_ms = now_ms;
            return Ok(());
        }
        let until_ms = self.had_quorum_ms + core.config.init_ms();
        let may_follow = |learner: &LearnerHandler| {
            learner.is_synced() || (learner.is_syncing_follower() && learner.connected_at_ms <= until_ms)
        };
        if is_met(&may_follow) { Ok(()) } else { Err(RoleExitReason::LostQuorum) }
    }
}

impl LearnerHandler {
    /// Returns whether this is a follower that has accepted the epoch but has not finished syncing.
    fn is_syncing_follower(&self) -> bool {
        let lacks_history = matches!(
            self.stage,
            LearnerHandlerStage::EpochAcked { .. }
                | LearnerHandlerStage::SearchingLog
                | LearnerHandlerStage::CatchingUp { .. }
                | LearnerHandlerStage::NewLeaderSent { .. }
        );
        !self.observer && lacks_history
    }
}

/// A leader's learner statistics, as reported by `mntr`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AggregateLearnerStats {
    /// The number of connected learners, of any kind and in any sync state.
    pub learners: usize,
    /// The number of synced followers that are voters.
    pub synced_followers: usize,
    /// The number of synced followers that are not voters in the active or pending configuration.
    pub synced_non_voters: usize,
    /// The synced observers, each with the last zxid sent to it.
    pub synced_observers: Vec<(ServerId, Zxid)>,
    /// The number of forwarded `sync` requests that wait for a quorum to confirm the leader, or for earlier commits.
    pub pending_syncs: usize,
}

/// The replication progress of one learner, for monitoring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LearnerProgress {
    /// The learner's server id.
    pub id: ServerId,
    /// Whether the learner is an observer.
    pub is_observer: bool,
    /// Whether the learner has been sent UPTODATE.
    pub is_synced: bool,
    /// The last zxid that the learner has acknowledged, or `sent` if no ACK is outstanding. It can be zero until the
    /// first ACK.
    pub acked: Zxid,
    /// The last zxid that the learner already had or has been sent.
    pub sent: Zxid,
}

impl Leader {
    pub(in crate::zab) fn learner_progress(&self) -> impl Iterator<Item = LearnerProgress> {
        let identified = self.learners.values().filter(|learner| learner.stage != LearnerHandlerStage::Unidentified);
        identified.map(|learner| LearnerProgress {
            id: learner.id,
            is_observer: learner.observer,
            is_synced: learner.stage == LearnerHandlerStage::Active,
            acked: if learner.awaiting_ack_since_ms.is_some() { learner.acked } else { learner.feed.sent },
            sent: learner.feed.sent,
        })
    }

    pub(in crate::zab) fn learner_stats(&self, is_voter: impl Fn(ServerId) -> bool) -> AggregateLearnerStats {
        let mut learner_stats = AggregateLearnerStats {
            learners: self.learners.len(),
            pending_syncs: self.pending_syncs(),
            ..AggregateLearnerStats::default()
        };
        for learner in self.learners.values().filter(|learner| learner.stage == LearnerHandlerStage::Active) {
            match (learner.observer, is_voter(learner.id)) {
                (true, _) => learner_stats.synced_observers.push((learner.id, learner.feed.sent)),
                (false, true) => learner_stats.synced_followers += 1,
                (false, false) => learner_stats.synced_non_voters += 1,
            }
        }
        learner_stats
    }

    /// Returns whether every identified learner is known to be a Menagerie server.
    pub(in crate::zab) fn has_only_menagerie_learners(&self) -> bool {
        self.learners
            .values()
            .all(|learner| learner.runs_menagerie || learner.stage == LearnerHandlerStage::Unidentified)
    }
}
