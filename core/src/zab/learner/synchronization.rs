//! The learner's synchronization phase. The history is made durable first, then `currentEpoch`, and only then is
//! NEWLEADER acknowledged.
//!
//! A TRUNC is applied lazily. A ZooKeeper leader truncates a follower to the last commit and then resends the
//! outstanding proposals. Deleting and rewriting them would briefly leave an acknowledged transaction on fewer disks
//! than a quorum. The learner therefore compares incoming proposals with its log and truncates only where they diverge.

use bytes::Bytes;

use super::{Learner, LearnerHistoryTransferState, LearnerStage, PendingAck};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::ZabPacket;
use crate::zab::core::ZabPeerCore;
use crate::zab::recent_log::follows;
use crate::zab::{QuorumLinkId, RoleExitReason, ZabOutput};

impl Learner {
    pub(super) fn begin_sync(&mut self, core: &mut ZabPeerCore, packet: &ZabPacket) -> Result<(), RoleExitReason> {
        match *packet {
            // This learner reported `NO_HISTORY`, so only SNAP is valid.
            ZabPacket::Diff { .. } | ZabPacket::Trunc { .. } if !core.epochs.has_history() || self.wants_snapshot => {
                return Err(RoleExitReason::Unexpected(packet.kind()));
            }
            ZabPacket::Diff { ref fingerprint, .. } => {
                ensure_same_transaction(core, core.log.last(), fingerprint.as_ref())?;
                self.match_up_to(core, core.log.last());
            }
            ZabPacket::Trunc { zxid, ref fingerprint } => {
                ensure_same_transaction(core, zxid, fingerprint.as_ref())?;
                self.on_trunc(core, zxid)?;
            }
            ZabPacket::Snap { zxid } => {
                self.reject_later_epoch(zxid)?;
                if !self.accepts_older_snapshot(core) {
                    self.ensure_starts_after_committed(core, zxid)?;
                }
                self.stage = LearnerStage::ReceivingSnapshot { zxid };
            }
            ZabPacket::AckEpoch { zxid, .. }
                if self.transfer == LearnerHistoryTransferState::Offered && core.epochs.has_history() =>
            {
                self.transfer = LearnerHistoryTransferState::Requested { last: zxid };
            }
            _ => return Err(RoleExitReason::Unexpected(packet.kind())),
        }
        Ok(())
    }

    /// Returns whether to accept a snapshot from before this member's last commit.
    ///
    /// A leader that is not established yet may send one, followed by the rest of its log. It has no newer one until it
    /// is established, which may need this member. So the snapshot is accepted if this member has lost its history, or
    /// if the leader's TRUNC has shown that its log has that commit. A commit in the leader's own epoch shows that the
    /// leader is established, so a later attempt gets a newer snapshot.
    fn accepts_older_snapshot(&self, core: &ZabPeerCore) -> bool {
        !core.epochs.has_history()
            || (self.leader_had_commits_in == Some(self.epoch) && core.log.committed().epoch() < self.epoch)
    }

    /// Fails if a sync that immediately discards everything after `start` would drop a committed transaction.
    ///
    /// This does not always prove that the leader lacks the transaction. A leader starts from the state that it has
    /// applied, which can lag behind the commits of its own epoch, or behind its log until it is established.
    fn ensure_starts_after_committed(&self, core: &ZabPeerCore, start: Zxid) -> Result<(), RoleExitReason> {
        let committed = core.log.committed();
        let may_lag = committed.epoch() == self.epoch || self.wants_snapshot;
        ensure_keeps_committed(core, start)
            .map_err(|reason| if may_lag { RoleExitReason::LeaderBehind { committed, at: start } } else { reason })
    }

    /// Returns whether the log ends with proposals that this follower may have acknowledged to the current leader. A
    /// ZooKeeper leader still counts the ACKs after the follower has reconnected.
    fn may_have_counted_acks(&self, core: &ZabPeerCore) -> bool {
        !self.observer && core.epochs.current() == self.epoch && core.log.last() > Zxid::new(self.epoch, 0)
    }

    fn match_up_to(&mut self, core: &ZabPeerCore, zxid: Zxid) {
        debug_assert!(zxid <= core.log.last());
        (self.matched, self.committed) = (zxid, zxid);
        self.stage = LearnerStage::Syncing;
    }

    fn on_trunc(&mut self, core: &mut ZabPeerCore, to: Zxid) -> Result<(), RoleExitReason> {
        // A higher zxid alone proves nothing: a forked history can reach a later epoch without this member's commits.
        let committed = core.log.committed();
        if to >= committed && (core.log.contains(to) || to.epoch() == committed.epoch()) {
            self.leader_had_commits_in = Some(self.epoch);
        }
        if core.log.contains(to) || to < core.log.base() {
            if to < core.log.base() {
                self.ensure_starts_after_committed(core, to)?;
                // This TRUNC cannot be applied lazily, because the entries to compare are not in memory.
                if self.may_have_counted_acks(core) {
                    return Err(RoleExitReason::WouldLoseAcked { last: core.log.last(), to });
                }
                // The start of an epoch is not in the log on disk, so only a snapshot can restore the state at `to`.
                if to.counter() == 0 && to > core.oldest_snapshot {
                    return Err(RoleExitReason::TruncToEpochStart { to });
                }
                truncate_log(core, to)?;
            }
            self.match_up_to(core, to);
            return Ok(());
        }
        // A zxid with counter 0 marks the start of an epoch and is not a transaction. A log with a transaction of that
        // epoch already has the complete history before it.
        if to.counter() == 0
            && let Some(before) = core.log.at_or_before(to)
            && core.log.after(before).next().is_some_and(|entry| entry.zxid.epoch() == to.epoch())
        {
            self.match_up_to(core, before);
            return Ok(());
        }
        // The leader assumes that both logs contain `to`, but this log does not. Truncate the entries that cannot be in
        // the leader's log; the next attempt reports the new last zxid.
        if let Some(before) = core.log.at_or_before(to) {
            truncate_log(core, before)?;
        }
        Err(RoleExitReason::NoCommonPosition(to))
    }

    pub(in super::super) fn snapshot_received(
        &mut self,
        core: &mut ZabPeerCore,
        link: QuorumLinkId,
    ) -> Result<(), RoleExitReason> {
        match self.stage {
            LearnerStage::ReceivingSnapshot { zxid } if self.link == Some(link) => {
                // A leader that is not established yet may not have applied all transactions that the two logs share.
                // An earlier leader may have committed them with this member's ACK, so this member must not vote
                // without them. NEWLEADER restores its vote. Refusing the snapshot could leave the leader no quorum.
                if zxid < self.last_possibly_committed(core) && core.epochs.has_history() {
                    tracing::warn!(
                        snapshot = %zxid,
                        last_logged = %core.log.last(),
                        "the leader's snapshot is older than this member's log; installing it, moving the current \
                         files to damaged.<zxid>, and not voting until the sync has finished"
                    );
                    core.lose_history(
                        "it replaced its log with an older snapshot, and has not finished syncing".into(),
                    );
                }
                core.install_snapshot(link, zxid, self.snapshot_members.take());
                self.match_up_to(core, zxid);
                self.snapshot_zxid = zxid;
                Ok(())
            }
            _ if self.link == Some(link) => Err(RoleExitReason::Unexpected(crate::wire::quorum::kind::SNAP)),
            _ => Ok(()),
        }
    }

    /// Returns an upper bound for the committed transactions in this member's log, before a snapshot replaces it.
    ///
    /// Until the leader has sent a TRUNC, `matched` is the end of the log. That can be the start of an epoch instead of
    /// a transaction, as on a former ZooKeeper leader. The vote then gives a tighter bound, unless this member has
    /// synced in a later epoch than the vote's: that epoch's leader may have committed more of the older transactions.
    fn last_possibly_committed(&self, core: &ZabPeerCore) -> Zxid {
        if self.may_have_counted_acks(core) {
            core.log.last()
        } else if core.epochs.current() <= self.vote_epoch && self.matched <= Zxid::new(self.vote_epoch, 0) {
            self.matched.min(self.vote_zxid)
        } else {
            self.matched
        }
    }

    /// Refuses the snapshot on `link`, which contradicts this member's committed state. A member that has lost its
    /// history accepts the snapshot anyway.
    pub(in super::super) fn snapshot_conflicts(
        &self,
        core: &ZabPeerCore,
        link: QuorumLinkId,
    ) -> Result<(), RoleExitReason> {
        if self.link != Some(link) {
            return Ok(());
        }
        if core.epochs.has_history() {
            return Err(RoleExitReason::ConflictingSnapshot);
        }
        tracing::warn!(
            link,
            "the leader's snapshot conflicts with local commits; accepting it because this member may have lost data"
        );
        Ok(())
    }

    /// Records the configuration stored in the snapshot being received.
    pub(in super::super) fn snapshot_members(
        &mut self,
        core: &ZabPeerCore,
        link: QuorumLinkId,
        members: EnsembleConfig,
    ) -> Result<(), RoleExitReason> {
        if self.link == Some(link) && matches!(self.stage, LearnerStage::ReceivingSnapshot { .. }) {
            if self.checks_history_for_reconfigs {
                core.check_ignored_members(&members)?;
            }
            self.snapshot_members = Some(members);
        }
        Ok(())
    }

    /// Handles a packet that arrives between DIFF, TRUNC or SNAP and UPTODATE.
    pub(super) fn on_sync_packet(&mut self, core: &mut ZabPeerCore, packet: ZabPacket) -> Result<(), RoleExitReason> {
        match packet {
            ZabPacket::Proposal { zxid, payload } => self.append_from_leader(core, zxid, payload),
            ZabPacket::Commit { zxid } | ZabPacket::CommitAndActivate { zxid, .. } => self.note_commit(zxid),
            ZabPacket::Inform { zxid, payload } | ZabPacket::InformAndActivate { zxid, payload, .. } => {
                self.append_from_leader(core, zxid, payload)?;
                self.note_commit(zxid)
            }
            ZabPacket::NewLeader { zxid, config } if self.stage == LearnerStage::Syncing => {
                self.on_new_leader(core, zxid, config)
            }
            ZabPacket::UpToDate if self.stage == LearnerStage::NewLeaderAcked => {
                self.on_up_to_date(core);
                Ok(())
            }
            ZabPacket::Ping { zxid, .. } => {
                // The leader expects no other packet before the ACK of NEWLEADER.
                if self.stage == LearnerStage::NewLeaderAcked {
                    self.reply_to_ping(core, zxid);
                }
                Ok(())
            }
            other => Err(RoleExitReason::Unexpected(other.kind())),
        }
    }

    /// Appends the leader's next transaction, unless the log or the snapshot already has it. A ZooKeeper leader starts
    /// queueing proposals shortly before it takes the snapshot, so it may resend transactions that the snapshot
    /// contains.
    pub(in crate::zab) fn append_from_leader(
        &mut self,
        core: &mut ZabPeerCore,
        zxid: Zxid,
        payload: Bytes,
    ) -> Result<(), RoleExitReason> {
        if zxid <= self.snapshot_zxid {
            return Ok(());
        }
        self.reject_later_epoch(zxid)?;
        if !follows(self.matched, zxid) {
            return Err(RoleExitReason::Gap { last: self.matched, zxid });
        }
        if self.stage != LearnerStage::Syncing || self.checks_history_for_reconfigs {
            core.check_ignored_reconfig(zxid, &payload)?;
        }
        let existing = core.log.after(self.matched).next().map(|entry| entry.zxid);
        let seq = if existing == Some(zxid) {
            core.disk.last_seq()
        } else {
            self.truncate_divergent_tail(core)?;
            core.append(zxid, payload)
        };
        self.matched = zxid;
        if !self.observer {
            self.to_ack.push_back(PendingAck { zxid, seq });
        }
        Ok(())
    }

    /// Rejects a zxid from a later epoch than the leader's. Logging it would prevent this server from ever starting
    /// again.
    fn reject_later_epoch(&self, zxid: Zxid) -> Result<(), RoleExitReason> {
        if zxid.epoch() > self.epoch { Err(RoleExitReason::BadZxid(zxid)) } else { Ok(()) }
    }

    fn truncate_divergent_tail(&self, core: &mut ZabPeerCore) -> Result<(), RoleExitReason> {
        if core.log.last() > self.matched { truncate_log(core, self.matched) } else { Ok(()) }
    }

    fn note_commit(&mut self, zxid: Zxid) -> Result<(), RoleExitReason> {
        if zxid > self.matched {
            return Err(RoleExitReason::CommitWithoutProposal(zxid));
        }
        self.committed = self.committed.max(zxid);
        Ok(())
    }

    fn on_new_leader(
        &mut self,
        core: &mut ZabPeerCore,
        zxid: Zxid,
        config: Option<Bytes>,
    ) -> Result<(), RoleExitReason> {
        // A member whose history is being copied sends its own `currentEpoch`, which may be below the accepted epoch.
        let is_copying = self.is_copying();
        let oldest = if is_copying { core.epochs.current() } else { self.epoch };
        if zxid.counter() != 0 || !(oldest..=self.epoch).contains(&zxid.epoch()) {
            return Err(RoleExitReason::BadZxid(zxid));
        }
        self.truncate_divergent_tail(core)?;
        if let Some(members) = config.and_then(|text| EnsembleConfig::from_config_data(&text)) {
            core.check_ignored_members(&members)?;
            if core.config.parse_reconfig.is_some() {
                // A new leader gives an unversioned member list from `zoo.cfg` a version, without a transaction. If
                // that leader failed, the version may still be pending here, because a DIFF does not remove it. Discard
                // it if it is above the current leader's version.
                if !EnsembleConfig::is_reconfig_version(core.members.newest().version) {
                    core.truncate_members(Zxid(members.version));
                }
                core.propose_members(members);
            }
        }
        let seq = core.set_current_epoch(zxid.epoch()).max(core.disk.last_seq());
        if is_copying {
            return Err(RoleExitReason::HistoryCopied);
        }
        self.stage = LearnerStage::PersistingCurrentEpoch { seq };
        self.on_persisted(core);
        Ok(())
    }

    /// Acknowledges NEWLEADER, now that the history and `currentEpoch` are durable. Transactions committed so far need
    /// no ACK. Later ones do, even if already committed, because a ZooKeeper leader disconnects a follower that does
    /// not acknowledge.
    pub(super) fn on_current_epoch_persisted(&mut self, core: &mut ZabPeerCore) {
        self.stage = LearnerStage::NewLeaderAcked;
        self.to_ack.retain(|pending| pending.zxid > self.committed);
        self.ack_new_leader(core);
    }

    fn ack_new_leader(&self, core: &mut ZabPeerCore) {
        if let Some(link) = self.link {
            core.send(link, ZabPacket::Ack { zxid: Zxid::new(self.epoch, 0) });
        }
    }

    /// Starts serving once the whole local state is committed. After a restart the state includes every logged
    /// transaction, committed or not, and clients must not see uncommitted data.
    pub(super) fn serve_when_current(&mut self, core: &mut ZabPeerCore) {
        if !self.serving && core.log.delivered() <= self.committed {
            self.serving = true;
            core.emit(ZabOutput::RoleChanged(self.role()));
        }
    }

    /// Handles UPTODATE: commits the leader's history and any commits received since.
    fn on_up_to_date(&mut self, core: &mut ZabPeerCore) {
        self.stage = LearnerStage::Active;
        self.ack_new_leader(core);
        core.commit(self.committed);
        // The configuration with which the leader started its epoch is committed. A reconfiguration proposed since then
        // may not be.
        core.activate_members(self.committed.max(Zxid::new(self.epoch, 0)));
        self.serve_when_current(core);
        self.acknowledge(core);
    }
}

/// Truncates the log after `to`. Fails if that would drop a committed transaction, or if no snapshot on disk is old
/// enough to rebuild the state at `to`.
fn truncate_log(core: &mut ZabPeerCore, to: Zxid) -> Result<(), RoleExitReason> {
    ensure_keeps_committed(core, to)?;
    if to < core.oldest_snapshot {
        return Err(RoleExitReason::TruncBelowOldestSnapshot { to, oldest: core.oldest_snapshot });
    }
    core.truncate(to);
    Ok(())
}

/// Fails if ending the log at `to` would drop a committed transaction. Every legitimate leader has all committed
/// transactions.
fn ensure_keeps_committed(core: &ZabPeerCore, to: Zxid) -> Result<(), RoleExitReason> {
    let committed = core.log.committed();
    // A zxid with counter 0 is not a transaction, so a leader whose log ends before it may still have everything.
    if to < committed && committed.counter() != 0 {
        return Err(RoleExitReason::WouldLoseCommitted { committed, to });
    }
    Ok(())
}

/// Fails if the leader's `fingerprint` of transaction `zxid` shows that the two logs belong to different histories.
fn ensure_same_transaction(core: &ZabPeerCore, zxid: Zxid, fingerprint: Option<&Bytes>) -> Result<(), RoleExitReason> {
    match (core.log.fingerprint(zxid), fingerprint) {
        (Some(own), Some(leaders)) if own != *leaders => Err(RoleExitReason::DifferentTransaction(zxid)),
        _ => Ok(()),
    }
}
