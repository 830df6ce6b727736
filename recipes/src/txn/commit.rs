//! Commits a transaction exactly once, even if replies are lost.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::client::{self, Client, Version};
use menagerie_core::wire::ErrorCode;
use tracing::debug;

use super::plan::{self, OptimisticCommitOps};
use super::transaction::{OptimisticTxnBufferedWrite, ReadSetEntry, ReadWriteSet};
use super::witness::CommitWitnessZnodeGuard;
use crate::common::error::Error;
use crate::common::pipeline::pipelined;
use crate::common::random;
use crate::common::request_size;
use crate::common::retry::{self, is_present};

/// Commits transactions through one client. Each commit also writes to an ephemeral znode under `witnesses`, which
/// shows whether the commit was applied if its reply is lost.
pub(super) struct OptimisticTxnCommitter<'a> {
    pub(super) client: &'a Client,
    pub(super) witnesses: &'a str,
}

/// The outcome of a commit.
pub(super) enum OptimisticCommitOutcome {
    Committed,
    /// Another client changed the znode at this path, so nothing was written.
    Conflict(String),
}

impl OptimisticTxnCommitter<'_> {
    /// Applies the transaction's writes, provided that its reads are still valid.
    pub(super) async fn commit(&self, mut rw_set: ReadWriteSet) -> Result<OptimisticCommitOutcome, Error> {
        if rw_set.writes.is_empty() {
            return self.validate(rw_set).await;
        }
        let paths: Vec<String> = plan::blind_writes(&rw_set).cloned().collect();
        let present = pipelined(paths.iter().map(|path| is_present(self.client, path)).collect()).await?;
        let present: BTreeMap<_, _> = paths.iter().cloned().zip(present).collect();
        // The delete of a missing znode is left out of the multi. Record the znode as read and absent, so that the
        // commit conflicts if another client creates it first.
        let is_skipped = |path: &String| !present[path] && rw_set.writes[path] == OptimisticTxnBufferedWrite::Delete;
        let skipped: Vec<String> = paths.into_iter().filter(is_skipped).collect();
        let entries = pipelined(skipped.iter().map(|path| ReadSetEntry::absent(self.client, path)).collect()).await?;
        rw_set.reads.extend(skipped.into_iter().zip(entries));
        let rejection = match self.apply(&plan::plan(&rw_set, &present)).await {
            Err(Error::Client(error)) if error.multi_failure().is_some() => error,
            outcome => return outcome,
        };
        let unread = present.iter().filter(|(_, is_present)| !**is_present).map(|(path, _)| path);
        if let Some(created) = self.find_created(&rw_set, unread).await? {
            return Ok(OptimisticCommitOutcome::Conflict(created));
        }
        if rw_set.reads.is_empty() {
            return Err(rejection.into());
        }
        // A multi reports only its first failure, so a later operation may have had a conflict. The closure may then
        // have chosen the rejected write because of a stale read.
        match self.check_reads(&rw_set).await {
            Ok(conflict @ OptimisticCommitOutcome::Conflict(_)) => Ok(conflict),
            Err(error) if error.is_session_over() => Err(error),
            _ => Err(rejection.into()),
        }
    }

    /// Checks that the transaction's reads form a consistent snapshot, and ignores its writes. Returns `Committed` if
    /// they do. A single read needs no check.
    pub(super) async fn validate(&self, rw_set: ReadWriteSet) -> Result<OptimisticCommitOutcome, Error> {
        if rw_set.reads.len() < 2 {
            return Ok(OptimisticCommitOutcome::Committed);
        }
        match self.check_reads(&rw_set).await {
            Err(Error::Client(error)) if error.multi_failure().is_some() => {
                let created = self.find_created(&rw_set, std::iter::empty()).await?;
                created.map(OptimisticCommitOutcome::Conflict).ok_or(error.into())
            }
            outcome => outcome,
        }
    }

    /// Returns a znode that the transaction took to be missing, but that exists. Checks the missing znodes of the read
    /// set and the paths in `unread`.
    ///
    /// The commit sends a create for each of them. If an ACL or a quota denies that create, the server does not report
    /// `NODEEXISTS`, which hides the conflict. Call this after such a denial, once the server has caught up.
    async fn find_created<'a>(
        &self,
        rw_set: &'a ReadWriteSet,
        unread: impl Iterator<Item = &'a String>,
    ) -> Result<Option<String>, Error> {
        let read = rw_set.reads.values().filter_map(|entry| match entry {
            ReadSetEntry::Absent { highest } => Some(highest),
            ReadSetEntry::Present { .. } => None,
        });
        let absent: BTreeSet<&String> = unread.chain(read).collect();
        let current = pipelined(absent.iter().map(|path| is_present(self.client, path)).collect()).await?;
        Ok(absent.into_iter().zip(current).find(|(_, is_present)| *is_present).map(|(path, _)| path.clone()))
    }

    /// Returns `Committed` if all reads are still valid. Ignores the writes.
    async fn check_reads(&self, rw_set: &ReadWriteSet) -> Result<OptimisticCommitOutcome, Error> {
        let plan =
            plan::plan(&ReadWriteSet { reads: rw_set.reads.clone(), ..ReadWriteSet::default() }, &BTreeMap::new());
        // The multi has no net effect, so it is safe to retry.
        loop {
            match plan::append_to(&plan, self.client.multi()).commit().await {
                Ok(_) => return Ok(OptimisticCommitOutcome::Committed),
                Err(error) if error.is_retryable() => {
                    request_size::probe(self.client, &error).await?;
                    retry::pause_after(&error).await;
                }
                Err(error) => return classify_failure(&plan, 0, error),
            }
        }
    }

    async fn apply(&self, plan: &OptimisticCommitOps) -> Result<OptimisticCommitOutcome, Error> {
        loop {
            let witness = CommitWitnessZnodeGuard::acquire(self.client, self.witnesses).await?;
            if let Some(outcome) = self.apply_with_witness(witness, plan).await? {
                return Ok(outcome);
            }
            debug!("witness znode was modified or deleted; retrying with another one");
        }
    }

    /// Applies `plan` under `witness`. Returns `None`, with nothing applied, if another client changed the witness.
    async fn apply_with_witness(
        &self,
        witness: CommitWitnessZnodeGuard,
        plan: &OptimisticCommitOps,
    ) -> Result<Option<OptimisticCommitOutcome>, Error> {
        let guid = random::guid().to_string();
        let mut lost_reply: Option<client::Error> = None;
        loop {
            let multi = self.client.multi().set_data(witness.path(), guid.clone(), Version::Is(witness.version()));
            let Err(error) = plan::append_to(plan, multi).commit().await else { return Ok(Some(committed(witness))) };
            // Operation 0 writes the witness, the znode that records whether this commit was applied. If an earlier
            // attempt was applied, it changed the version of the witness, so that write fails.
            let witness_write_failed = matches!(error.multi_failure(), Some((0, _)));
            if witness_write_failed && lost_reply.is_none() {
                // An ACL or a quota would refuse the write to any other witness too.
                let is_refused = matches!(error.code(), Some(ErrorCode::NoAuth | ErrorCode::QuotaExceeded));
                return if is_refused { Err(error.into()) } else { Ok(None) };
            } else if error.multi_failure().is_some() && !witness_write_failed {
                match lost_reply {
                    // Delete the witness, so that a delayed earlier attempt cannot be applied later.
                    Some(_) => witness.delete().await,
                    None => witness.recycle_unused(),
                }
                return classify_failure(plan, 1, error).map(Some);
            } else if error.is_retryable() && !error.may_have_applied() {
                retry::pause_after(&error).await;
                continue;
            } else if lost_reply.is_none() && !error.may_have_applied() {
                return Err(error.into());
            }
            let rejection = (!error.is_retryable() && !error.may_have_applied()).then(|| error.clone());
            let cause = lost_reply.get_or_insert(error);
            debug!(error = %cause, "commit outcome unknown; reading the witness znode");
            match witness.was_applied(self.client, &guid).await {
                Ok(Some(true)) => return Ok(Some(committed(witness))),
                Ok(Some(false)) => {
                    let rejection = match rejection {
                        None => request_size::probe(self.client, cause).await.err(),
                        rejection => rejection,
                    };
                    // Retry unless that is futile. If the earlier attempt still arrives, the retry fails its version
                    // check.
                    let Some(rejection) = rejection else { continue };
                    // If this delete succeeds, no attempt was applied, and a delayed one no longer finds its witness.
                    let fenced = self.client.delete(witness.path(), Version::Is(witness.version())).await;
                    return Err(if fenced.is_ok() { rejection.into() } else { indeterminate(plan, cause) });
                }
                Ok(None) => return Err(indeterminate(plan, cause)),
                // Report this error instead of the lost reply, because it shows whether the session has ended.
                Err(error) => return Err(indeterminate(plan, &error)),
            }
        }
    }
}

fn committed(witness: CommitWitnessZnodeGuard) -> OptimisticCommitOutcome {
    witness.recycle();
    OptimisticCommitOutcome::Committed
}

fn indeterminate(plan: &OptimisticCommitOps, cause: &client::Error) -> Error {
    let paths: Vec<_> = plan.iter().map(|(path, _)| path.as_str()).collect();
    Error::Indeterminate { detail: format!("committing a transaction on {}", paths.join(", ")), source: cause.clone() }
}

/// Maps a failed multi to a conflict or an error. `offset` is the number of operations that precede the plan's.
fn classify_failure(
    plan: &OptimisticCommitOps,
    offset: usize,
    error: client::Error,
) -> Result<OptimisticCommitOutcome, Error> {
    let failed_op = error.multi_failure().and_then(|(index, code)| Some((plan.get(index.checked_sub(offset)?)?, code)));
    match failed_op {
        Some(((path, step), code)) if plan::is_conflict(step, code) => {
            Ok(OptimisticCommitOutcome::Conflict(path.clone()))
        }
        _ => Err(error.into()),
    }
}
