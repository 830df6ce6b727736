//! Fuzzy snapshots, the fault that corrupts one member's tree, and the invariants about digests.
//!
//! The rest of the simulation represents a snapshot as a list of transactions. This module adds the bytes that a server
//! would send, so that a learner inherits both the fuzziness and the corruption of the leader's tree.

use std::collections::BTreeMap;

use menagerie_core::replica::TreeIntegrityStatus;
use menagerie_core::state::tree::SnapshotCursor;
use menagerie_core::wire::quorum::{TreeDigestMessage, TreeDigestVerdict, ZabPacket};
use menagerie_core::wire::txn::{Txn, TxnHeader};
use menagerie_core::zab::{QuorumLinkId, QuorumVerifier, ZabRole};

use super::member::{ServerSimMember, SimMemberVolatileState};
use super::options::ServerSimBug;
use super::oracle::violated;
use super::txns::SimTreeSnapshot;
use super::{QUIET_MS, ServerSimEvent, ServerSimWorld, SimViolation};
use crate::sim::disk::SimEncodedTxn;
use crate::sim::network::SimMemberIndex;
use crate::sim::world::{SimEvent, SimLinkMessage};

/// The znode that the corruption fault changes. It is part of the tree's digest, and no client uses it.
const CORRUPTED_PATH: &str = "/zookeeper";

/// The snapshots in transit, and the state of the injected fault that corrupts one member's tree: whether it waits for
/// the next snapshot, whether it has spread to all voters, and how often each member has discarded its tree.
#[derive(Debug, Default)]
pub struct SimSnapshotAndCorruptionState {
    /// The snapshot transfer in progress on each link: the sender, a cursor at the start of its tree, and its session
    /// timeouts by session id. The cursor and the timeouts are captured when the transfer begins.
    sending: BTreeMap<QuorumLinkId, (SimMemberIndex, SnapshotCursor, BTreeMap<i64, i32>)>,
    received: BTreeMap<QuorumLinkId, SimTreeSnapshot>,
    /// The additional delay of the next message, which is a snapshot, in milliseconds.
    pub(super) transfer_ms: u64,
    /// Whether the next member that sends a snapshot is corrupted first.
    corrupts_next_sender: bool,
    /// Whether all voters had the corrupt tree at some time, so that no comparison can find the right one.
    is_truth_lost: bool,
    /// For each member and incarnation, how often it has discarded its tree because a quorum agreed on a different one.
    pub(super) outvoted: BTreeMap<(SimMemberIndex, u64), u64>,
    /// The last time at which a member discarded its tree, in milliseconds.
    last_outvoted_ms: Option<u64>,
}

impl ServerSimWorld {
    /// Returns whether snapshots are also sent as serialized trees. False if the planted bug concerns neither fuzzy
    /// snapshots nor digests, because some of the other bugs act on the list of transactions in a snapshot or a log.
    fn uses_images(&self) -> bool {
        use ServerSimBug::{CopyCounted, FollowerAlwaysWrong, FuzzyTreeServed, VerdictIgnored};
        matches!(
            self.options.planted_bug,
            None | Some(CopyCounted | FollowerAlwaysWrong | FuzzyTreeServed | VerdictIgnored)
        )
    }

    /// Schedules the corruption, if this run has one.
    pub(super) fn schedule_corruption(&mut self) {
        let is_wanted = match self.options.planted_bug {
            None => self.options.corrupts_tree && !self.options.uses_real_storage,
            Some(ServerSimBug::CopyCounted | ServerSimBug::FollowerAlwaysWrong | ServerSimBug::VerdictIgnored) => true,
            Some(_) => false,
        };
        if is_wanted {
            let delay = self.rng.u64(500..self.options.faults_ms.max(1_200) / 2);
            self.schedule(delay, SimEvent::Model(ServerSimEvent::CorruptTree));
        }
    }

    /// Corrupts the leader, any serving member, or the next sender of a snapshot. Retries if the member is not serving.
    pub(super) fn inject_corruption(&mut self) {
        let leads = |member: &ServerSimMember| matches!(role(member), ZabRole::Leading { .. });
        let needs_copy = self.has_bug(ServerSimBug::CopyCounted);
        let victim = match self.rng.u8(..3) {
            0 if !needs_copy => self.members.iter().position(leads),
            1 if !needs_copy => Some(self.rng.usize(..self.members.len())),
            _ => {
                self.model.trees.corrupts_next_sender = true;
                return;
            }
        };
        if !victim.is_some_and(|at| self.corrupt(at)) && !self.faults_have_ended() {
            self.schedule(100, SimEvent::Model(ServerSimEvent::CorruptTree));
        }
    }

    /// Changes a znode of a serving member, in memory and in its snapshot. Returns false if the member is not serving.
    fn corrupt(&mut self, at: SimMemberIndex) -> bool {
        let member = &mut self.members[at];
        let Some(running) = member.running.as_ref().filter(|it| it.replica.role() != ZabRole::Looking) else {
            return false;
        };
        let (txns, sessions) = (running.applied().to_vec(), running.shared.sessions());
        let intact = SimTreeSnapshot::new(&running.shared.tree(), None, &sessions, txns.clone());
        let Some((mut tree, _)) = intact.and_then(|image| image.rebuild(&txns)) else { return false };
        let before = tree.digest();
        let change = Txn::SetData { path: CORRUPTED_PATH.to_owned(), data: Some("corrupt".into()), version: 0 };
        tree.apply(&TxnHeader::default(), &change, &mut Vec::new());
        self.oracle.corruption = Some(tree.digest().wrapping_sub(before));
        member.machine.image = SimTreeSnapshot::new(&tree, None, &sessions, txns);
        running.shared.replace(tree, sessions);
        true
    }

    /// Starts the traversal for a snapshot that member `at` sends on `link`.
    pub(super) fn begin_transfer(&mut self, at: SimMemberIndex, link: QuorumLinkId) {
        if self.model.trees.corrupts_next_sender && !self.faults_have_ended() {
            self.model.trees.corrupts_next_sender = !self.corrupt(at);
        }
        if let Some(running) = self.members[at].running.as_ref().filter(|_| self.uses_images()) {
            let cursor = SnapshotCursor::new(&running.shared.tree());
            self.model.trees.sending.insert(link, (at, cursor, running.shared.sessions()));
            self.model.trees.transfer_ms = if self.faults_have_ended() { 0 } else { self.rng.u64(..400) };
        }
    }

    /// Reads the sender's tree as the snapshot arrives, so that the image has the changes made during the transfer. If
    /// the sender is down or has replaced its tree, there is no image, and the learner replays `txns` instead.
    pub(super) fn finish_transfer(&mut self, link: QuorumLinkId, txns: &[SimEncodedTxn]) {
        if let Some((from, cursor, sessions)) = self.model.trees.sending.remove(&link)
            && let Some(running) = &self.members[from].running
            && let Some(image) = SimTreeSnapshot::new(&running.shared.tree(), Some(cursor), &sessions, txns.to_vec())
        {
            self.model.trees.received.insert(link, image);
        }
    }

    /// Makes the snapshot that arrived on `link` the basis of member `at`'s state.
    pub(super) fn install_image(&mut self, at: SimMemberIndex, link: QuorumLinkId) {
        self.members[at].machine.image = self.model.trees.received.remove(&link);
    }

    /// Applies the planted bugs in the comparison of trees to a packet that member `at` is about to send.
    pub(super) fn apply_digest_bug(&mut self, at: SimMemberIndex, link: QuorumLinkId, packet: &mut ZabPacket) {
        let has_leader = |epoch| self.members.iter().any(|member| role(member) == ZabRole::Leading { epoch });
        match (self.options.planted_bug, packet) {
            (Some(ServerSimBug::FuzzyTreeServed), ZabPacket::Ack { zxid })
                if zxid.counter() == 0 && has_leader(zxid.epoch()) =>
            {
                self.schedule(0, SimEvent::Receive(at, link, SimLinkMessage::Packet(ZabPacket::UpToDate)));
            }
            (Some(bug), ZabPacket::Digest { message, .. }) => match (bug, message) {
                (ServerSimBug::CopyCounted, TreeDigestMessage::Report(vote)) => vote.is_copy = false,
                (
                    ServerSimBug::FollowerAlwaysWrong,
                    TreeDigestMessage::Verdict(verdict @ TreeDigestVerdict::Disputed),
                ) => {
                    *verdict = TreeDigestVerdict::Outvoted;
                }
                (ServerSimBug::VerdictIgnored, TreeDigestMessage::Verdict(verdict @ TreeDigestVerdict::Outvoted)) => {
                    *verdict = TreeDigestVerdict::Unopposed;
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Checks that member `at` reports no digest mismatch before a tree has been corrupted. Also checks that it never
    /// discards a correct tree, unless all voters have had the corrupt one.
    pub(super) fn check_digest_alarms(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let member = &self.members[at];
        let Some(running) = &member.running else { return Ok(()) };
        let counters = running.shared.counters();
        if self.oracle.corruption.is_none() {
            if counters.digest_mismatches() > 0 {
                return violated(self.now_ms, "digests match", format!("member {at} counted a digest mismatch"));
            }
            return Ok(());
        }
        let trees = &mut self.model.trees;
        if matches!(running.role, ZabRole::Leading { .. }) {
            let quorum = QuorumVerifier::of(running.replica.peer().members());
            let mut voters = self.members.iter().filter(|member| quorum.voters().contains(&member.id));
            trees.is_truth_lost |= voters.all(|member| member.running.as_ref().is_some_and(is_corrupt));
        }
        let before = trees.outvoted.insert((at, member.incarnation), counters.outvoted()).unwrap_or(0);
        if counters.outvoted() > before {
            trees.last_outvoted_ms = Some(self.now_ms);
            if !is_corrupt(running) && !trees.is_truth_lost {
                return violated(self.now_ms, "correct trees are kept", format!("member {at} gave up a correct tree"));
            }
        }
        Ok(())
    }

    /// Returns whether a quorum can outvote a corrupt tree but has not yet, or did so within the last [`QUIET_MS`].
    ///
    /// The repair can start at any time in the recovery phase. A leader with a disputed tree sends no snapshots, and
    /// its simulated log reads fail at random, so the member with the deciding vote may need many attempts to join.
    pub(super) fn is_repair_unfinished(&self) -> bool {
        self.check_corruption_repaired().is_err()
            || self.model.trees.last_outvoted_ms.is_some_and(|at_ms| at_ms + QUIET_MS >= self.now_ms)
    }

    /// Checks that a corrupt tree survives a run only if no quorum of correct trees can outvote it. Returns whether the
    /// members still dispute which tree is correct, in which case some of them may have been refused a snapshot.
    pub(super) fn check_corruption_repaired(&self) -> Result<bool, SimViolation> {
        let running = || self.members.iter().filter_map(|member| member.running.as_ref());
        if self.oracle.corruption.is_none() || (self.model.trees.is_truth_lost && running().all(is_corrupt)) {
            return Ok(false);
        }
        let is_witness = |id| {
            let mut members = self.members.iter().filter(|member| member.id == id);
            members.any(|member| {
                let is_correct = member.running.as_ref().is_some_and(|it| !is_corrupt(it));
                is_correct && role(member) != ZabRole::Looking && !member.config.is_unconfirmed_copy
            })
        };
        let leader = running().find(|it| matches!(it.role, ZabRole::Leading { .. }));
        let has_quorum = leader.map(|it| QuorumVerifier::of(it.replica.peer().members())).is_some_and(|quorum| {
            let witnesses = quorum.voters().iter().filter(|id| is_witness(**id)).count();
            quorum.is_met(is_witness) && witnesses >= quorum.voters().len().min(2)
        });
        let is_disputed = !has_quorum && running().any(|it| it.shared.tree_status() == TreeIntegrityStatus::Disputed);
        if !is_disputed && running().any(is_corrupt) {
            return violated(self.now_ms, "corrupt trees are replaced", "a member still has one".to_owned());
        }
        Ok(is_disputed)
    }
}

fn role(member: &ServerSimMember) -> ZabRole {
    member.running.as_ref().map_or(ZabRole::Looking, |running| running.role)
}

fn is_corrupt(running: &SimMemberVolatileState) -> bool {
    running.shared.tree().node(CORRUPTED_PATH).is_some_and(|node| node.data().is_some_and(|data| !data.is_empty()))
}
