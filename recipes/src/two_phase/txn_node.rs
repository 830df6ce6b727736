//! Operations on a transaction's znodes that coordinators and participants share: read, decide and acknowledge.

use bytes::Bytes;
use menagerie_core::client::{self, Client, OneshotWatch, Version};
use menagerie_core::wire::{ErrorCode, Stat, path};
use tokio::time::Instant;
use tracing::debug;

use super::record::{TwoPhaseDecision, TwoPhaseRecord, TwoPhaseVote};
use crate::common::error::Error;
use crate::common::pipeline::PipelinedReads;
use crate::common::random;
use crate::common::retry::{self, Backoff, if_exists, optional, until_answered};
use crate::watch::children::WatchedChildrenCache;

/// The znode version of an undecided transaction, and of a participant that has not voted.
pub(super) const INITIAL_VERSION: i32 = 0;
/// The version of a participant's znode once it contains a vote.
const VOTED_VERSION: i32 = 1;
/// The maximum number of bytes of a caller's reason in the decision. The request that aborts is then smaller than the
/// request that began the transaction, so it fits with any payload.
pub(super) const MAX_ABORT_REASON_BYTES: usize = 200;

/// A handle to the znode of one two-phase transaction.
#[derive(Debug, Clone)]
pub(super) struct TwoPhaseTxnZnode {
    pub(super) client: Client,
    pub(super) path: String,
}

/// The result of reading a transaction's znode, with a watch on it.
pub(super) struct WatchedTwoPhaseRecord {
    pub(super) record: TwoPhaseRecord,
    stat: Stat,
    /// `None` if the server's limit on watches is reached.
    watch: Option<OneshotWatch>,
}

impl WatchedTwoPhaseRecord {
    /// Waits until the znode may have changed. Without a watch, waits for one pause of `backoff`.
    pub(super) async fn changed(self, backoff: &mut Backoff) {
        match self.watch {
            Some(watch) => drop(watch.changed().await),
            None => backoff.pause().await,
        }
    }
}

/// The data and stat of each participant's znode, in the order of the transaction's participants. `None` if missing.
type TwoPhaseParticipantZnodeReads = Vec<Option<(Bytes, Stat)>>;

/// The participants on whose behalf a decision is acknowledged.
#[derive(Debug, Clone, Copy)]
pub(super) enum TwoPhaseAckScope<'a> {
    /// The named participant.
    Participant(&'a str),
    /// All participants.
    All,
    /// Acknowledges for no participant. Used only to delete a transaction that needs no more acknowledgements.
    NoParticipant,
}

impl TwoPhaseAckScope<'_> {
    fn includes(self, name: &str) -> bool {
        match self {
            TwoPhaseAckScope::Participant(participant) => participant == name,
            TwoPhaseAckScope::All => true,
            TwoPhaseAckScope::NoParticipant => false,
        }
    }
}

/// The result of counting the votes cast so far.
enum TwoPhaseVoteTally {
    AllYes,
    /// The transaction must abort, for this reason.
    No(String),
    /// These participants have not voted yet.
    Missing(Vec<String>),
}

impl TwoPhaseTxnZnode {
    pub(super) fn participant_path(&self, name: &str) -> String {
        path::join(&self.path, name)
    }

    /// Reads the transaction after a `sync`, so the result includes any decision made before this call.
    pub(super) async fn read_latest(&self) -> Result<WatchedTwoPhaseRecord, Error> {
        until_answered(|| self.client.sync(&self.path)).await?;
        self.read().await
    }

    /// Reads the transaction from the connected server, which may be lagging.
    pub(super) async fn read(&self) -> Result<WatchedTwoPhaseRecord, Error> {
        let (data, stat, watch) = match until_answered(|| self.client.get_data_and_watch(&self.path)).await {
            Ok((data, stat, watch)) => (data, stat, Some(watch)),
            Err(error) if retry::is_watch_limit(&error) => {
                let (data, stat) = until_answered(|| self.client.get_data(&self.path)).await?;
                (data, stat, None)
            }
            Err(error) => return Err(error.into()),
        };
        Ok(WatchedTwoPhaseRecord { record: TwoPhaseRecord::decode(&self.path, &data)?, stat, watch })
    }

    /// Waits until all participants have voted, one votes no, or `deadline` passes. Then decides, unless another
    /// process already has.
    pub(super) async fn decide(&self, deadline: Option<Instant>) -> Result<TwoPhaseDecision, Error> {
        let new_children = || WatchedChildrenCache::new(self.client.clone(), self.path.clone());
        let (mut children, mut backoff) = (new_children(), Backoff::new());
        loop {
            let mut state = self.read().await?;
            if let Some(decision) = &state.record.decision {
                return Ok(decision.clone());
            }
            let is_late = deadline.is_some_and(|deadline| deadline <= Instant::now());
            if is_late {
                // A missing vote now aborts the transaction, and a lagging server may not show all votes yet.
                until_answered(|| self.client.sync(&self.path)).await?;
            }
            let votes = match self.read_votes(&mut state, &mut children).await {
                // Do not abort before the deadline: a process that may read all votes can still commit.
                Err(Error::Client(error)) if is_late && error.code() == Some(ErrorCode::NoAuth) => {
                    return self.abort(&state.record, "an ACL denies reading a vote".to_owned()).await;
                }
                votes => votes?,
            };
            match self.tally(&state.record, &votes) {
                TwoPhaseVoteTally::AllYes => {
                    if let Some(decision) = self.commit(&state.record).await? {
                        return Ok(decision);
                    }
                    // The cached votes are stale. Reread them.
                    children = new_children();
                }
                TwoPhaseVoteTally::No(reason) => return self.abort(&state.record, reason).await,
                TwoPhaseVoteTally::Missing(names) if is_late => {
                    return self.abort(&state.record, format!("no vote in time from {}", names.join(", "))).await;
                }
                TwoPhaseVoteTally::Missing(_) => tokio::select! {
                    biased;
                    () = children.changed(), if state.watch.is_some() => {}
                    () = state.changed(&mut backoff) => {}
                    () = sleep_until(deadline) => {}
                },
            }
        }
    }

    /// Reads the participants' znodes through `cache`. At the server's limit on watches, or if a child is
    /// unreadable, reads them directly instead and drops the watch of `state`, so that the caller polls. The unreadable
    /// child may not be a participant.
    async fn read_votes(
        &self,
        state: &mut WatchedTwoPhaseRecord,
        cache: &mut WatchedChildrenCache,
    ) -> Result<TwoPhaseParticipantZnodeReads, Error> {
        let names = &state.record.participants;
        if state.watch.is_some() {
            match cache.refresh().await {
                Ok(()) => return Ok(names.iter().map(|name| cache.get(name).cloned()).collect()),
                Err(Error::Client(error))
                    if retry::is_watch_limit(&error) || error.code() == Some(ErrorCode::NoAuth) =>
                {
                    state.watch = None;
                }
                Err(error) => return Err(error),
            }
        }
        // Give up the cache's watches, which other recipes may need.
        *cache = WatchedChildrenCache::new(self.client.clone(), self.path.clone());
        let read = |name: &&String| self.client.get_data(&self.participant_path(name));
        let mut reads = PipelinedReads::send(names, read);
        let mut znodes = Vec::new();
        while let Some((_, result)) = reads.next(read).await {
            znodes.push(optional(result)?);
        }
        Ok(znodes)
    }

    /// Aborts the transaction unless it is already decided, and returns the decision in effect.
    pub(super) async fn abort(&self, record: &TwoPhaseRecord, reason: String) -> Result<TwoPhaseDecision, Error> {
        let decision = TwoPhaseDecision::Aborted { reason };
        let data = TwoPhaseRecord { decision: Some(decision), ..record.clone() }.encode();
        loop {
            match self.client.set_data(&self.path, data.clone(), INITIAL_VERSION).await {
                Ok(_) => {
                    return TwoPhaseRecord::decode(&self.path, &data)?.decision.ok_or_else(|| self.missing_decision());
                }
                // Retrying is safe: if the write was applied, the retry fails its version check.
                Err(error) if error.is_retryable() => retry::pause_after(&error).await,
                Err(error) if error.is_bad_version() => return self.read_decision().await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Commits the transaction unless it is already decided, and returns the decision in effect. Returns `None` if the
    /// votes changed since they were read.
    async fn commit(&self, record: &TwoPhaseRecord) -> Result<Option<TwoPhaseDecision>, Error> {
        let data = TwoPhaseRecord { decision: Some(TwoPhaseDecision::Committed), ..record.clone() }.encode();
        loop {
            let vote_paths = record.participants.iter().map(|name| self.participant_path(name));
            let votes = vote_paths.fold(self.client.multi(), |multi, path| multi.check(&path, VOTED_VERSION));
            match votes.set_data(&self.path, data.clone(), INITIAL_VERSION).commit().await {
                Ok(_) => return Ok(Some(TwoPhaseDecision::Committed)),
                Err(error) if error.is_retryable() => retry::pause_after(&error).await,
                Err(error) if error.is_bad_version() || error.is_no_node() => {
                    debug!(path = self.path, %error, "commit not applied; rereading the transaction");
                    let WatchedTwoPhaseRecord { record, stat, .. } = self.read_latest().await?;
                    if record.decision.is_none() && stat.version != INITIAL_VERSION {
                        // The write may have replaced a decision, so it is not safe to decide again.
                        return Err(self.missing_decision());
                    }
                    return Ok(record.decision);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads the decision, after a version check has shown that the transaction is no longer open.
    pub(super) async fn read_decision(&self) -> Result<TwoPhaseDecision, Error> {
        self.read_latest().await?.record.decision.ok_or_else(|| self.missing_decision())
    }

    fn missing_decision(&self) -> Error {
        Error::malformed(
            &self.path,
            "the transaction was rewritten without a decision; write one, or delete the transaction",
        )
    }

    fn tally(&self, record: &TwoPhaseRecord, znodes: &TwoPhaseParticipantZnodeReads) -> TwoPhaseVoteTally {
        let mut missing = Vec::new();
        for (name, znode) in record.participants.iter().zip(znodes) {
            let Some((data, stat)) = znode else {
                return TwoPhaseVoteTally::No(format!("the znode of participant {name} is missing"));
            };
            let Ok(vote) = TwoPhaseVote::decode(&self.participant_path(name), data) else {
                return TwoPhaseVoteTally::No(format!("the vote of {name} is malformed"));
            };
            match vote {
                Some((TwoPhaseVote::Yes, _)) if stat.version == VOTED_VERSION => {}
                Some((TwoPhaseVote::Yes, _)) => {
                    return TwoPhaseVoteTally::No(format!("the vote of {name} was tampered with"));
                }
                Some((TwoPhaseVote::No, reason)) if reason.is_empty() => {
                    return TwoPhaseVoteTally::No(format!("{name} voted no"));
                }
                Some((TwoPhaseVote::No, reason)) => {
                    let reason = &reason[..reason.floor_char_boundary(MAX_ABORT_REASON_BYTES)];
                    return TwoPhaseVoteTally::No(format!("{name}: {reason}"));
                }
                None => missing.push(name.clone()),
            }
        }
        if missing.is_empty() { TwoPhaseVoteTally::AllYes } else { TwoPhaseVoteTally::Missing(missing) }
    }

    /// Acknowledges the decision for the participants in `scope`, and deletes the transaction if no other participant
    /// still needs it.
    ///
    /// Returns `None` if the transaction is deleted, and otherwise its state as last read.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the transaction is undecided.
    pub(super) async fn acknowledge(
        &self,
        scope: TwoPhaseAckScope<'_>,
    ) -> Result<Option<WatchedTwoPhaseRecord>, Error> {
        let mut may_check = true;
        loop {
            let state = match self.read_latest().await {
                Err(Error::Client(error)) if error.is_no_node() => return Ok(None),
                state => state?,
            };
            if state.record.decision.is_none() {
                return Err(Error::Invalid(format!("transaction {} is not decided yet", self.path)));
            }
            let unacknowledged = self.unacknowledged(&state.record).await?;
            // Only participants that voted need to acknowledge. In a committed transaction, that is all of them.
            let must_acknowledge =
                |(name, has_voted): &&(&String, Option<bool>)| !scope.includes(name) && *has_voted != Some(false);
            let remaining: Vec<_> = unacknowledged.iter().filter(must_acknowledge).collect();
            let is_last = remaining.is_empty();
            let to_delete = unacknowledged.iter().filter(|(name, _)| is_last || scope.includes(name));
            let paths: Vec<String> = to_delete.map(|(name, _)| self.participant_path(name)).collect();
            if paths.is_empty() && !is_last {
                return Ok(Some(state));
            }
            let multi = paths.iter().fold(self.client.multi(), |multi, path| multi.delete(path, Version::Any));
            let readable: Vec<_> = remaining.iter().filter(|(_, has_voted)| may_check && has_voted.is_some()).collect();
            let multi = if is_last {
                multi.delete(&self.path, Version::Is(state.stat.version))
            } else if readable.is_empty() {
                // A check needs the read permission.
                multi
            } else {
                // Check that another voter has yet to acknowledge, because the last one must delete the transaction.
                // Pick it at random, so that one acknowledgement does not fail the checks of all concurrent ones.
                let (voter, _) = readable[random::below(readable.len() as u64) as usize];
                multi.check(&self.participant_path(voter), Version::Any)
            };
            match multi.commit().await {
                // Without the check, the other voters may all have acknowledged meanwhile.
                Ok(_) if !is_last && readable.is_empty() => {}
                Ok(_) => return Ok((!is_last).then_some(state)),
                Err(error) if error.is_retryable() => retry::pause_after(&error).await,
                // An ACL may have denied the check. If it denied a delete, the retry returns that error.
                Err(error) if error.code() == Some(ErrorCode::NoAuth) && !readable.is_empty() => may_check = false,
                Err(error) if is_concurrent_ack(&error) => {
                    debug!(path = self.path, %error, "concurrent acknowledgement; retrying");
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the participants that have not acknowledged, each with whether it has voted. That is `None` if an ACL
    /// hides it.
    async fn unacknowledged<'a>(&self, record: &'a TwoPhaseRecord) -> Result<Vec<(&'a String, Option<bool>)>, Error> {
        // Copying a tree, as with the shell's `cp`, resets znode versions. So data also counts as a vote.
        let has_voted = |stat: Stat| stat.version != INITIAL_VERSION || stat.data_length > 0;
        let read_stat = |name: &&String| self.client.exists(&self.participant_path(name));
        let mut reads = PipelinedReads::send(&record.participants, read_stat);
        let mut unacknowledged = Vec::new();
        while let Some((name, result)) = reads.next(read_stat).await {
            match result {
                Err(error) if error.code() == Some(ErrorCode::NoAuth) => unacknowledged.push((name, None)),
                stat => unacknowledged.extend(stat?.map(|stat| (name, Some(has_voted(stat))))),
            }
        }
        Ok(unacknowledged)
    }

    /// Returns a participant's vote and reason, or `None` if it has not voted or has already acknowledged.
    pub(super) async fn vote_of(&self, name: &str) -> Result<Option<(TwoPhaseVote, String)>, Error> {
        let path = self.participant_path(name);
        let Some((data, _)) = if_exists(|| self.client.get_data(&path)).await? else { return Ok(None) };
        TwoPhaseVote::decode(&path, &data)
    }
}

/// Returns `true` if the multi failed because of a concurrent acknowledgement.
fn is_concurrent_ack(error: &client::Error) -> bool {
    matches!(error.multi_failure(), Some((_, ErrorCode::BadVersion | ErrorCode::NoNode)))
}

/// Sleeps until `deadline`, or forever if it is `None`.
pub(super) async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
