//! Checks the tree against the digests in transactions, and acts on the leader's comparison of all members' trees.
//!
//! A mismatch with a transaction's digest proves little. The tree may come from a fuzzy snapshot and be ahead of the
//! log, the leader's tree may be the wrong one, and a ZooKeeper leader miscalculates some digests. A mismatch therefore
//! only starts a comparison, and only the verdict of a quorum discards a tree.

use super::{Replica, TreeIntegrityStatus};
use crate::state::tree::DataTree;
use crate::wire::Zxid;
use crate::wire::jute::Decode;
use crate::wire::quorum::TreeDigestVerdict;
use crate::wire::txn::{DIGEST_VERSION, Txn, TxnRecord};
use crate::zab::{InMemoryTxnLogTail, ZabInput, ZabRole};

/// Under a leader that does not compare trees, such as a ZooKeeper server, mismatches are reported only once they have
/// lasted for this many transactions and ticks. A ZooKeeper leader carries a miscalculated digest forward only until it
/// has no outstanding proposals.
const MIN_UNCONFIRMED_TXNS: u64 = 16;
const MIN_UNCONFIRMED_TICKS: u64 = 5;

/// The results of checking the tree's digest.
#[derive(Debug, Default)]
pub(super) struct TreeDigestCheckState {
    /// Whether the tree may reflect transactions after the last applied one. Such a tree is never served.
    pub(super) is_fuzzy: bool,
    /// Whether new clients are refused: the leader's comparison of the members' trees is outstanding, or has found this
    /// member's tree to be wrong.
    pub(super) refuses_new_clients: bool,
    is_disputed: bool,
    /// Set while the latest digest in a transaction differs from the tree's.
    mismatches: Option<DigestMismatchStreak>,
}

/// Consecutive transactions whose digests differed from the tree's.
#[derive(Debug, Default)]
struct DigestMismatchStreak {
    txns: u64,
    /// The zxid of the first mismatch, or zero if that preceded the start of serving.
    first_zxid: Zxid,
    /// The time of the first mismatch, or of the start of serving if that is later, in monotonic milliseconds.
    since_ms: u64,
    is_logged: bool,
    /// Whether a quorum has confirmed the tree, which means that the digests in the transactions are wrong.
    is_refuted: bool,
}

impl TreeDigestCheckState {
    /// Compares a recovered tree with the digest at the end of its log, if there is one. They differ if the log ends
    /// before all changes in a fuzzy snapshot.
    ///
    /// A leader's snapshot has no digest. So an unconfirmed copy of one counts as fuzzy unless a change was logged
    /// after it.
    pub(super) fn after_recovery(tree: &DataTree, log: &InMemoryTxnLogTail, is_unconfirmed_copy: bool) -> Self {
        let mut records = log.after(log.base()).rev().filter_map(|entry| TxnRecord::from_bytes(&entry.payload).ok());
        // An error transaction has no digest and changes nothing. Any other one makes the earlier digests outdated.
        let last = records.find(|record| !matches!(record.txn, Txn::Error { .. }));
        let logged = last.as_ref().and_then(digest_in);
        let differs = logged.is_some_and(|logged| logged != tree.digest());
        TreeDigestCheckState {
            is_fuzzy: differs || (is_unconfirmed_copy && last.is_none()),
            mismatches: differs.then(DigestMismatchStreak::default),
            ..TreeDigestCheckState::default()
        }
    }
}

impl Replica {
    /// Compares the digest in `record` with `actual`, the tree's digest after applying it. While serving, counts each
    /// mismatch. Once per run of mismatches, logs it and asks the leader to compare the members' trees. If the leader
    /// cannot compare them, short runs are neither counted nor logged (see `MIN_UNCONFIRMED_TXNS`).
    pub(super) fn check_digest(&mut self, record: &TxnRecord, actual: u64) {
        let Some(expected) = digest_in(record).filter(|_| self.config.digest_enabled) else { return };
        if expected == actual {
            if self.digests.mismatches.take().is_some() {
                self.publish_tree_status();
            }
            return;
        }
        let now_ms = self.now.monotonic_ms;
        let is_reliable = self.is_leader() || self.peer.compares_digests();
        let new_run = DigestMismatchStreak { first_zxid: record.header.zxid, since_ms: now_ms, ..Default::default() };
        let run = self.digests.mismatches.get_or_insert(new_run);
        run.txns += 1;
        let has_lasted =
            run.txns >= MIN_UNCONFIRMED_TXNS && now_ms - run.since_ms >= MIN_UNCONFIRMED_TICKS * self.config.tick_ms;
        if self.role == ZabRole::Looking {
            self.digests.is_fuzzy = true;
        } else if is_reliable || has_lasted {
            self.shared.counters().count_mismatch();
            if !std::mem::replace(&mut run.is_logged, true) {
                tracing::error!(
                    zxid = %record.header.zxid,
                    expected = format_args!("{expected:#x}"),
                    actual = format_args!("{actual:#x}"),
                    leader_compares_digests = self.peer.compares_digests(),
                    "tree digest mismatch: this server's tree or the leader's has diverged; nothing is discarded \
                     unless a quorum agrees which tree is wrong. If the leader compares digests, this server refuses \
                     new clients until that comparison ends"
                );
                self.request_verdict();
            }
        }
        self.publish_tree_status();
    }

    /// Reports the result of [`TreeDigestCheckState::after_recovery`] to Zab and to other threads.
    pub(super) fn report_recovered_digest(&mut self) {
        if self.digests.mismatches.is_some() {
            self.peer.handle(self.now.monotonic_ms, ZabInput::DigestMismatch);
        }
        self.publish_tree_status();
    }

    /// Discards all digest check results, because the tree is about to be replaced by one from a fuzzy snapshot.
    pub(super) fn reset_digest_check(&mut self) {
        self.digests = TreeDigestCheckState { is_fuzzy: true, ..TreeDigestCheckState::default() };
        self.publish_tree_status();
    }

    /// Marks the tree as no longer fuzzy when the member starts to serve. A leader allows serving only after sending
    /// every commit that its snapshot may reflect. If the digests still differ, requests a comparison of the members'
    /// trees.
    pub(super) fn end_fuzzy_replay(&mut self) {
        if std::mem::take(&mut self.digests.is_fuzzy) {
            // The digests recorded so far were computed on a fuzzy tree, so they are not comparable with other members'
            // digests at the same zxids.
            self.shared.tree_mut().clear_digest_log();
        }
        let znodes = self.shared.tree().missing_acl_count();
        if znodes > 0 {
            tracing::warn!(
                znodes,
                "the loaded data lacks the ACLs of some znodes, which now deny all access; log in as the super user \
                 and run setAcl on each"
            );
        }
        self.digests.refuses_new_clients = false;
        if !self.config.digest_enabled {
            // Discard any mismatch found during recovery. Digest checks are disabled, so nothing else would clear it.
            self.digests.mismatches = None;
        }
        if let Some(run) = &mut self.digests.mismatches {
            *run = DigestMismatchStreak { since_ms: self.now.monotonic_ms, ..DigestMismatchStreak::default() };
            self.request_verdict();
        }
        self.publish_tree_status();
    }

    fn request_verdict(&mut self) {
        if self.peer.compares_digests() {
            self.digests.refuses_new_clients = true;
            self.peer.handle(self.now.monotonic_ms, ZabInput::DigestMismatch);
        }
    }

    /// Answers Zab's request for the tree's digest at `zxid`. The answer is `None` if the tree is fuzzy or at another
    /// zxid.
    pub(super) fn on_digest_requested(&mut self, zxid: Zxid) {
        let digest = (self.applied == zxid && !self.digests.is_fuzzy).then(|| self.shared.tree().digest());
        self.peer.handle(self.now.monotonic_ms, ZabInput::Digest { zxid, digest });
    }

    pub(super) fn on_digest_verdict(&mut self, zxid: Zxid, verdict: TreeDigestVerdict) {
        self.digests.refuses_new_clients = verdict == TreeDigestVerdict::Outvoted;
        // A comparison at a zxid before the first mismatch cannot show that the tree is still correct.
        let is_outdated = self.digests.mismatches.as_ref().is_some_and(|run| zxid < run.first_zxid);
        if is_outdated && verdict != TreeDigestVerdict::Outvoted {
            self.request_verdict();
        }
        match verdict {
            TreeDigestVerdict::NotCompared => {}
            TreeDigestVerdict::Confirmed | TreeDigestVerdict::Unopposed => {
                if std::mem::take(&mut self.digests.is_disputed) {
                    tracing::info!(%zxid, ?verdict, "this member's tree is no longer disputed");
                }
                if let Some(run) = &mut self.digests.mismatches {
                    run.is_refuted |= verdict == TreeDigestVerdict::Confirmed && !is_outdated;
                }
            }
            TreeDigestVerdict::Disputed if self.digests.is_disputed => {}
            TreeDigestVerdict::Disputed => {
                self.digests.is_disputed = true;
                self.shared.counters().count_mismatch();
                tracing::error!(
                    %zxid,
                    "the members' trees differ and no quorum agrees on one; all keep their data and keep serving. \
                     Start any member that is down; the leader's log lists the digests"
                );
            }
            TreeDigestVerdict::Outvoted => {
                self.digests.is_disputed = true;
                self.shared.counters().count_mismatch();
                self.shared.counters().count_outvoted();
                tracing::error!(
                    %zxid,
                    "this member's tree differs from that of a quorum; it stops serving until it has a new copy"
                );
                let reason = format!("the tree at {zxid} differed from that of a quorum");
                self.peer.handle(self.now.monotonic_ms, ZabInput::Damaged { reason });
            }
        }
        self.publish_tree_status();
    }

    fn publish_tree_status(&self) {
        let TreeDigestCheckState { is_fuzzy, is_disputed, mismatches, .. } = &self.digests;
        self.shared.set_tree_status(if *is_fuzzy {
            TreeIntegrityStatus::Fuzzy
        } else if *is_disputed {
            TreeIntegrityStatus::Disputed
        } else if mismatches.as_ref().is_some_and(|run| !run.is_refuted) {
            TreeIntegrityStatus::Suspect
        } else {
            TreeIntegrityStatus::Exact
        });
    }
}

/// Returns the tree digest in `record`, if it has one of the version that this server calculates.
fn digest_in(record: &TxnRecord) -> Option<u64> {
    let digest = record.digest.as_ref().filter(|digest| digest.version == DIGEST_VERSION)?;
    Some(digest.tree_digest.cast_unsigned())
}
