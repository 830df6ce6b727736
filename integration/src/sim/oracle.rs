//! The invariants of the consensus simulation, checked after every step with a view of all members and disks.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::wire::Zxid;
use menagerie_core::zab::QuorumVerifier;

use super::disk::{SimDisk, SimEncodedTxn};
use super::network::SimMemberIndex;
use super::reconfig;
use super::violation::{SimCommitChecker, SimViolation, violated};
use super::world::{SimMember, SimulatedSystem};

/// The checker of the consensus simulation.
#[derive(Debug)]
pub struct ZabInvariantChecker {
    /// The committed transactions and the leader of each epoch.
    pub commits: SimCommitChecker,
    proposed: BTreeMap<Zxid, bytes::Bytes>,
    /// The epochs that each member has acknowledged.
    epoch_acks: BTreeSet<(SimMemberIndex, u32)>,
    /// The number of epochs that began without a quorum of the configuration proposed in the leader's log.
    pub ignored_configs: usize,
}

impl ZabInvariantChecker {
    /// Creates an oracle for an ensemble with the initial `quorum`.
    pub fn new(quorum: QuorumVerifier) -> Self {
        let (proposed, epoch_acks) = Default::default();
        ZabInvariantChecker { commits: SimCommitChecker::new(quorum), proposed, epoch_acks, ignored_configs: 0 }
    }

    /// Records a proposal, and checks that zxids are unique and consecutive within an epoch.
    pub fn proposed(&mut self, at_ms: u64, zxid: Zxid, payload: bytes::Bytes) -> Result<(), SimViolation> {
        let epoch = Zxid::new(zxid.epoch(), 0)..Zxid::new(zxid.epoch() + 1, 0);
        let last = self.proposed.range(epoch).next_back().map_or(0, |(last, _)| last.counter());
        if self.proposed.insert(zxid, payload).is_some() {
            return violated(at_ms, "primary order", format!("{zxid} was proposed twice"));
        }
        if zxid.counter() != last + 1 {
            return violated(at_ms, "primary order", format!("{zxid} was proposed after counter {last}"));
        }
        Ok(())
    }

    /// Records that a member acknowledged `epoch`, and checks that its acknowledged epochs strictly increase.
    pub fn on_epoch_ack(&mut self, at_ms: u64, member: SimMemberIndex, epoch: u32) -> Result<(), SimViolation> {
        let higher =
            self.epoch_acks.range((member, epoch)..).next().filter(|(member_index, _)| *member_index == member);
        if let Some((_, before)) = higher {
            let detail = format!("member {member} acknowledged epoch {epoch} after epoch {before}");
            return violated(at_ms, "accepted epochs increase", detail);
        }
        self.epoch_acks.insert((member, epoch));
        Ok(())
    }

    /// Checks that the leader `at` starts `epoch` with acknowledgements from a quorum of its pending configuration.
    ///
    /// That is the newest configuration in its log, if the leader has not activated it. The quorum is required only if
    /// the reconfiguration may have been committed: it is durable on quorums of both the old and the new configuration.
    pub fn check_epoch_quorum<M: SimulatedSystem>(
        &mut self,
        at_ms: u64,
        members: &[SimMember<M>],
        at: SimMemberIndex,
        epoch: u32,
    ) -> Result<(), SimViolation> {
        let Some((change, next)) = reconfig::pending_config(&members[at]) else { return Ok(()) };
        let (current, next) = (QuorumVerifier::of(&members[at].config.ensemble), QuorumVerifier::of(&next));
        let index = |id: i64| members.iter().position(|member| member.id == id);
        let has_acked = |id| index(id).is_some_and(|voter| voter == at || self.epoch_acks.contains(&(voter, epoch)));
        if next.is_met(has_acked) {
            return Ok(());
        }
        self.ignored_configs += 1;
        let is_durable_on = |id| index(id).is_some_and(|member_index| members[member_index].disk.is_durable(&change));
        if current.is_met(is_durable_on) && next.is_met(is_durable_on) {
            let detail =
                format!("member {at} begins epoch {epoch} without a quorum of the configuration in {}", change.0);
            return violated(at_ms, "a new epoch needs the pending quorum", detail);
        }
        Ok(())
    }

    /// Records an active leader that has applied `applied` transactions, and checks that it has all earlier commits.
    ///
    /// A leader that a newer epoch has already superseded may still become active. It cannot commit anything, because
    /// its quorum has acknowledged the newer epoch.
    pub fn on_leader_active(
        &mut self,
        at_ms: u64,
        at: SimMemberIndex,
        epoch: u32,
        applied: usize,
    ) -> Result<(), SimViolation> {
        self.commits.record_leader(at_ms, at, epoch)?;
        let earlier = self.commits.txns().partition_point(|(zxid, _)| zxid.epoch() < epoch);
        if applied < earlier {
            let detail = format!("member {at} leads epoch {epoch} with {applied} of {earlier} committed transactions");
            return violated(at_ms, "leader completeness", detail);
        }
        Ok(())
    }

    /// Checks that a snapshot at `zxid` from the leader of `epoch` removes no commit of an earlier epoch from member
    /// `at`'s disk, unless that member gives up its vote.
    ///
    /// A superseded leader is exempt, because a later epoch may have committed transactions that it lacks.
    pub fn check_snapshot(
        &self,
        at_ms: u64,
        at: SimMemberIndex,
        disk: &SimDisk,
        epoch: u32,
        zxid: Zxid,
    ) -> Result<(), SimViolation> {
        if epoch >= self.commits.last_epoch()
            && !disk.may_be_marked_lost()
            && let Some(next) = self.commits.txns().iter().find(|txn| txn.0 > zxid)
            && next.0.epoch() < epoch
            && disk.is_durable(next)
        {
            let detail = format!("member {at} replaces the committed {} with a snapshot at {zxid}", next.0);
            return violated(at_ms, "snapshots keep commits", detail);
        }
        Ok(())
    }

    /// Checks the transaction that member `at` applied at `index`. The first member to apply a transaction commits it.
    pub fn on_apply<M: SimulatedSystem>(
        &mut self,
        at_ms: u64,
        members: &[SimMember<M>],
        at: SimMemberIndex,
        index: usize,
        txn: &SimEncodedTxn,
    ) -> Result<(), SimViolation> {
        if !self.commits.is_new(at_ms, at, index, txn)? {
            return Ok(());
        }
        let (zxid, payload) = txn;
        if self.proposed.get(zxid) != Some(payload) {
            let detail = format!("member {at} commits {zxid} with a payload that was not proposed");
            return violated(at_ms, "integrity", detail);
        }
        let is_durable_on = |id| members.iter().any(|member| member.id == id && member.disk.is_durable(txn));
        self.commits.commit(at_ms, at, txn, reconfig::config_of(*zxid, payload).as_ref(), is_durable_on)
    }
}
