//! Storage faults: members lose or corrupt files while they are down, and must repair themselves from the leader.
//!
//! The faults are limited to the kinds that a member can detect, as the book's page "Damaged disks" describes them.
//! Most runs also keep a quorum of members intact. The other runs may damage a majority, and check that no committed
//! write is lost even then.

use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{QuorumVerifier, ZabInput};

use super::file_damage::InjectedFileDamage;
use super::member::ServerSimMember;
use super::txns::last_config;
use super::{ServerSimEvent, ServerSimWorld, SimViolation};
use crate::sim::network::SimMemberIndex;
use crate::sim::world::{SimEvent, SimWorldCallbacks};

/// With `db.autocreate=true`, the number of commits that must precede the wiping of a data directory. Until the first
/// leader is established, a wiped member is indistinguishable from a new one.
const MIN_COMMITS_BEFORE_WIPE: usize = 5;

/// A step of the storage fault schedule.
#[derive(Clone, Copy, Debug)]
pub enum StorageFaultStep {
    /// Damages a random member, and schedules the next such step.
    Next,
    /// Starts a member that is down.
    Start(SimMemberIndex),
    /// Kills a member, probably while it syncs with the leader, and starts it again.
    Interrupt(SimMemberIndex),
}

impl ServerSimWorld {
    pub(super) fn schedule_damage_step(&mut self, delay_ms: u64, step: StorageFaultStep) {
        self.schedule(delay_ms, SimEvent::Model(ServerSimEvent::Damage(step)));
    }

    pub(super) fn run_damage_step(&mut self, step: StorageFaultStep) -> Result<(), SimViolation> {
        match step {
            StorageFaultStep::Start(at) => self.start(at),
            _ if self.faults_have_ended() => Ok(()),
            StorageFaultStep::Interrupt(at) => {
                self.crash(at);
                self.start(at)
            }
            StorageFaultStep::Next => {
                let (delay_ms, at) = (self.rng.u64(20..700), self.rng.usize(..self.members.len()));
                self.schedule_damage_step(delay_ms, StorageFaultStep::Next);
                self.damage_member(at)
            }
        }
    }

    /// Returns whether the members that may vote form a quorum of every configuration that some member knows.
    pub(super) fn has_voting_quorum(&self) -> bool {
        self.is_quorum_of_all(may_vote)
    }

    fn damage_member(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let id = self.members[at].id;
        let stays_intact =
            |member: &ServerSimMember| member.id != id && may_vote(member) && !member.has_damaged_files();
        let is_reckless = self.options.seed % 16 < 2;
        // A member that has never accepted an epoch has nothing to forget.
        if !self.members[at].is_up() || self.members[at].is_paused() || !self.members[at].disk.has_accepted_epoch() {
            return Ok(());
        }
        if !is_reckless && !self.is_quorum_of_all(stays_intact) {
            return Ok(());
        }
        self.model.stats.damages += 1;
        let kind = match self.rng.u8(..16) {
            0..3 => InjectedFileDamage::LostFile,
            3..6 => InjectedFileDamage::LostTail,
            6..8 => InjectedFileDamage::ZeroedBlock,
            8..10 => InjectedFileDamage::FlippedBit,
            10 => InjectedFileDamage::FlippedBitInLastRecord,
            11..14 if self.may_wipe(at) => InjectedFileDamage::EmptyDataDirectory,
            11..15 => InjectedFileDamage::EmptyLogDirectory,
            _ => return self.zab_input(at, ZabInput::Damaged { reason: "a simulated digest mismatch".to_owned() }),
        };
        self.record_trace(&("damage", at, kind));
        self.members[at].machine.next_damage = Some(kind);
        self.crash(at);
        // Slow disks keep proposals outstanding while the member restarts.
        if self.rng.u8(..3) == 0 {
            for other in (0..self.members.len()).filter(|other| *other != at) {
                self.members[other].max_sync_ms = [5, 300][self.rng.usize(..2)];
            }
        }
        let down_ms = if self.rng.bool() { self.rng.u64(..10) } else { self.rng.u64(..800) };
        self.schedule_damage_step(down_ms, StorageFaultStep::Start(at));
        if self.rng.u8(..3) == 0 {
            let up_ms = self.rng.u64(1..50);
            self.schedule_damage_step(down_ms + up_ms, StorageFaultStep::Interrupt(at));
        }
        Ok(())
    }

    /// Returns whether the data directory of member `at` may be wiped, which requires that the loss can be detected.
    /// With `db.autocreate=true` it cannot if the members without data form a quorum, because they look like a new
    /// ensemble.
    fn may_wipe(&self, at: SimMemberIndex) -> bool {
        let is_empty = |id| {
            let mut members = self.members.iter().enumerate();
            members.any(|(index, member)| member.id == id && (index == at || !member.disk.has_synced()))
        };
        let is_bootstrap_possible = QuorumVerifier::of(&self.members[at].config.ensemble).is_met(is_empty);
        !self.options.autocreates()
            || (self.oracle.records().len() >= MIN_COMMITS_BEFORE_WIPE && !is_bootstrap_possible)
    }

    fn is_quorum_of_all(&self, counts: impl Fn(&ServerSimMember) -> bool) -> bool {
        let has = |id| self.members.iter().any(|member| member.id == id && counts(member));
        let is_met = |ensemble: &EnsembleConfig| QuorumVerifier::of(ensemble).is_met(has);
        self.members.iter().all(|member| {
            let logged = (self.options.reconfig_interval_ms > 0).then(|| last_config(&member.disk.durable_txns()));
            is_met(&member.config.ensemble) && logged.flatten().is_none_or(|logged| is_met(&logged))
        })
    }
}

fn may_vote(member: &ServerSimMember) -> bool {
    match member.running.as_ref().map(|running| running.replica.peer().epochs()) {
        Some(epochs) => epochs.has_history() && !epochs.is_unconfirmed(),
        None => member.disk.has_synced(),
    }
}
