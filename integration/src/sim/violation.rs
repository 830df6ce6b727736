//! Invariant violations, and the invariants of atomic broadcast that every simulation checks.

use std::collections::BTreeMap;

use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::QuorumVerifier;

use super::disk::SimEncodedTxn;
use super::network::SimMemberIndex;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invariant \"{invariant}\" violated at {at_ms} ms: {detail}")]
pub struct SimViolation {
    /// The virtual time, in milliseconds.
    pub at_ms: u64,
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub detail: String,
}

/// Returns a [`SimViolation`] as an error.
pub fn violated<T>(at_ms: u64, invariant: &'static str, detail: String) -> Result<T, SimViolation> {
    Err(SimViolation { at_ms, invariant, detail })
}

/// The global sequence of committed transactions, and the leader of each epoch.
#[derive(Debug)]
pub struct SimCommitChecker {
    txns: Vec<SimEncodedTxn>,
    /// The quorum system of the last committed configuration.
    quorum: QuorumVerifier,
    reconfigurations: usize,
    leaders: BTreeMap<u32, SimMemberIndex>,
}

impl SimCommitChecker {
    /// Creates an empty history for an ensemble with the initial `quorum`.
    pub fn new(quorum: QuorumVerifier) -> Self {
        SimCommitChecker { txns: Vec::new(), quorum, reconfigurations: 0, leaders: BTreeMap::new() }
    }

    /// Returns the committed transactions in order.
    pub fn txns(&self) -> &[SimEncodedTxn] {
        &self.txns
    }

    /// Returns the number of committed reconfigurations.
    pub fn reconfigurations(&self) -> usize {
        self.reconfigurations
    }

    /// Returns the number of epochs that had an active leader.
    pub fn epochs(&self) -> usize {
        self.leaders.len()
    }

    /// Returns the newest epoch that had an active leader, or 0.
    pub fn last_epoch(&self) -> u32 {
        self.leaders.keys().next_back().copied().unwrap_or(0)
    }

    /// Records that member `at` leads `epoch`, and checks that it is the only leader of that epoch.
    pub fn record_leader(&mut self, at_ms: u64, at: SimMemberIndex, epoch: u32) -> Result<(), SimViolation> {
        match self.leaders.insert(epoch, at) {
            Some(other) => {
                violated(at_ms, "one leader per epoch", format!("members {other} and {at} lead epoch {epoch}"))
            }
            None => Ok(()),
        }
    }

    /// Checks the transaction that member `at` applied at `index` against the committed sequence. Returns true if no
    /// member has applied a transaction at that index before.
    pub fn is_new(
        &self,
        at_ms: u64,
        at: SimMemberIndex,
        index: usize,
        txn: &SimEncodedTxn,
    ) -> Result<bool, SimViolation> {
        match self.txns.get(index) {
            Some(committed) if committed != txn => {
                violated(at_ms, "agreement", format!("member {at} has {} at index {index}, not {}", txn.0, committed.0))
            }
            committed => Ok(committed.is_none()),
        }
    }

    /// Appends a transaction, and checks that its zxid is the highest and that a quorum has it on disk.
    ///
    /// For a reconfiguration, `next` is the new ensemble, and both the old and the new quorum must have it on disk.
    pub fn commit(
        &mut self,
        at_ms: u64,
        at: SimMemberIndex,
        txn: &SimEncodedTxn,
        next: Option<&EnsembleConfig>,
        is_durable_on: impl Fn(i64) -> bool + Copy,
    ) -> Result<(), SimViolation> {
        let (zxid, next) = (txn.0, next.map(QuorumVerifier::of));
        if self.txns.last().is_some_and(|(last, _)| *last >= zxid) {
            return violated(at_ms, "total order", format!("member {at} commits {zxid} out of order"));
        }
        if !self.quorum.is_met(is_durable_on) || next.as_ref().is_some_and(|next| !next.is_met(is_durable_on)) {
            let detail = format!("member {at} commits {zxid}, which is not on a quorum's disks");
            return violated(at_ms, "durability", detail);
        }
        if let Some(next) = next {
            self.quorum = next;
            self.reconfigurations += 1;
        }
        self.txns.push(txn.clone());
        Ok(())
    }
}
