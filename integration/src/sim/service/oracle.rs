//! The invariants of the service simulation, checked after every step with a view of all members and disks.
//!
//! All members apply the same sequence of transactions. A transaction is durable on a quorum before it is applied, and
//! members at the same zxid have the same tree. Members at the last committed zxid also have the same sessions.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::state::tree::DataTree;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_core::zab::{QuorumVerifier, ZabRole};

use super::SimViolation;
use super::member::ServerSimMember;
use super::txns::{config_of, last_zxid_of, update_sessions};
use crate::sim::disk::SimEncodedTxn;
use crate::sim::network::SimMemberIndex;
use crate::sim::violation::SimCommitChecker;
pub use crate::sim::violation::violated;
use crate::sim::world::{SYNC_LIMIT, TICK_MS};

/// The checker of the service simulation. It replays all committed transactions to compute the expected state.
#[derive(Debug)]
pub struct ServerSimOracle {
    /// The committed transactions and the leader of each epoch.
    pub commits: SimCommitChecker,
    /// The amount by which the injected corruption changes a tree's digest, once it has been injected.
    pub corruption: Option<u64>,
    /// The sessions with unguessable passwords that a member has reported as expired, each with that member's last
    /// zxid. No later transaction of such a session may change the tree.
    pub reported_expiries: BTreeMap<i64, Zxid>,
    records: Vec<TxnRecord>,
    /// The tree's digest after each committed transaction.
    digests: Vec<u64>,
    /// The virtual time of each commit, in milliseconds.
    commit_times: Vec<u64>,
    tree: DataTree,
    sessions: BTreeMap<i64, i32>,
    /// The ids of all new sessions that members have returned to clients.
    issued_sessions: BTreeSet<i64>,
}

impl ServerSimOracle {
    /// Creates an oracle for an ensemble with the initial `quorum`.
    pub fn new(quorum: QuorumVerifier) -> Self {
        let (records, digests, sessions, issued_sessions) = Default::default();
        ServerSimOracle {
            commits: SimCommitChecker::new(quorum),
            corruption: None,
            reported_expiries: BTreeMap::new(),
            records,
            digests,
            commit_times: Vec::new(),
            tree: DataTree::new(),
            sessions,
            issued_sessions,
        }
    }

    /// Returns the committed transactions.
    pub fn records(&self) -> &[TxnRecord] {
        &self.records
    }

    /// Returns the last committed zxid.
    pub fn last_zxid(&self) -> Zxid {
        last_zxid_of(self.commits.txns())
    }

    /// Returns the sessions that are open after the last commit, with their timeouts in milliseconds.
    pub fn sessions(&self) -> &BTreeMap<i64, i32> {
        &self.sessions
    }

    /// Returns the tree after the last commit.
    pub fn tree(&self) -> &DataTree {
        &self.tree
    }

    /// Checks that member `at`, which serves a client after applying `applied` transactions, lacks none that was
    /// committed more than `syncLimit` ago.
    pub fn check_lag(&self, at_ms: u64, at: SimMemberIndex, applied: usize) -> Result<(), SimViolation> {
        let lag_ms = self.commit_times.get(applied).map_or(0, |committed_ms| at_ms - committed_ms);
        if lag_ms > SYNC_LIMIT * TICK_MS {
            return violated(at_ms, "bounded staleness", format!("member {at} serves although it lags by {lag_ms} ms"));
        }
        Ok(())
    }

    /// Checks a session that a member has accepted. It must be open on that member or read-only, and a new session's id
    /// must be unique.
    pub fn check_accepted_session(
        &mut self,
        at_ms: u64,
        member: &ServerSimMember,
        session: i64,
        resumed: bool,
    ) -> Result<(), SimViolation> {
        let id = member.id;
        if !resumed && !self.issued_sessions.insert(session) {
            return violated(at_ms, "sessions are unique", format!("member {id} reused session id 0x{session:x}"));
        }
        let is_open =
            member.running.as_ref().is_some_and(|it| it.is_read_only || it.shared.sessions().contains_key(&session));
        if is_open || self.may_accept_as_local(member, session) {
            return Ok(());
        }
        violated(at_ms, "sessions end once", format!("member {id} accepted closed session 0x{session:x}"))
    }

    /// Returns whether `member` may accept `session` without having applied a `createSession` transaction for it.
    fn may_accept_as_local(&self, member: &ServerSimMember, session: i64) -> bool {
        let Some(running) = member.running.as_ref().filter(|_| member.machine.has_local_sessions) else { return false };
        let mut applied = self.records.iter().take(running.applied().len());
        let was_upgraded =
            applied.any(|it| it.header.client_id == session && matches!(it.txn, Txn::CreateSession { .. }));
        let is_own = session >> 56 == member.id && running.shared.has_session(session);
        // A leader tracks the expiry of a local session as soon as it has proposed to make that session global.
        let is_upgrading = running.replica.session_buckets().iter().any(|(_, ids)| ids.contains(&session));
        // A member that is looking for a leader has dropped its local sessions. It may have accepted this session
        // earlier in the same simulation step, so tolerate that case.
        !was_upgraded && (is_own || is_upgrading || running.replica.role() == ZabRole::Looking)
    }

    /// Checks that member `at` has applied a prefix of the committed sequence, and that its tree matches that prefix.
    /// Its sessions are compared only if it has applied the whole sequence. Transactions that no member has applied
    /// before are recorded as committed.
    ///
    /// Returns the number of committed transactions before this call.
    pub fn verify(
        &mut self,
        at_ms: u64,
        members: &mut [ServerSimMember],
        at: SimMemberIndex,
    ) -> Result<usize, SimViolation> {
        let before = self.records.len();
        let Some(running) = members[at].running.as_ref() else { return Ok(before) };
        let applied = running.applied().len();
        for (index, txn) in running.applied().iter().enumerate().skip(running.verified) {
            if self.commits.is_new(at_ms, at, index, txn)? {
                self.commit(at_ms, members, at, txn)?;
            }
        }
        let Some(running) = members[at].running.as_mut() else { return Ok(before) };
        running.verified = applied;
        let digest = running.shared.tree().digest();
        let expected_digest =
            applied.checked_sub(1).map_or_else(|| DataTree::new().digest(), |last| self.digests[last]);
        if !self.is_explained(digest, expected_digest) {
            let detail =
                format!("the tree of member {at} has the wrong digest at {}", running.shared.tree().last_zxid());
            return violated(at_ms, "equal trees", detail);
        }
        if applied == self.records.len() && running.shared.sessions() != self.sessions {
            let detail =
                format!("member {at} has sessions {:x?}, expected {:x?}", running.shared.sessions(), self.sessions);
            return violated(at_ms, "equal sessions", detail);
        }
        Ok(before)
    }

    /// Returns whether `digest` is `expected`, or differs from it by exactly the injected corruption.
    fn is_explained(&self, digest: u64, expected: u64) -> bool {
        digest == expected || self.corruption == Some(digest.wrapping_sub(expected))
    }

    fn commit(
        &mut self,
        at_ms: u64,
        members: &[ServerSimMember],
        at: SimMemberIndex,
        txn: &SimEncodedTxn,
    ) -> Result<(), SimViolation> {
        let (zxid, payload) = txn;
        let is_durable_on = |id| members.iter().any(|member| member.id == id && member.disk.is_durable(txn));
        self.commits.commit(at_ms, at, txn, config_of(txn).as_ref(), is_durable_on)?;
        let record = TxnRecord::from_bytes(payload);
        let record = record.or_else(|error| violated(at_ms, "transactions decode", error.to_string()))?;
        update_sessions(&mut self.sessions, &record);
        let (session, digest_before) = (record.header.client_id, self.tree.digest());
        self.tree.apply(&record.header, &record.txn, &mut Vec::new());
        if self.tree.digest() != digest_before && self.reported_expiries.get(&session).is_some_and(|at| zxid > at) {
            let detail = format!("session 0x{session:x} wrote {zxid} after its expiry was reported");
            return violated(at_ms, "sessions end once", detail);
        }
        if let Some(digest) = &record.digest
            && !self.is_explained(digest.tree_digest as u64, self.tree.digest())
        {
            return violated(at_ms, "digests match", format!("the digest in {zxid} differs from the resulting tree's"));
        }
        self.digests.push(self.tree.digest());
        self.commit_times.push(at_ms);
        self.records.push(record);
        Ok(())
    }
}
