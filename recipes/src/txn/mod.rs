//! Optimistic transactions: a closure reads and writes several znodes, and is retried on conflict.
//!
//! ```
//! use menagerie_recipes::{Error, OptimisticTxnRunner};
//! # use menagerie_core::wire::CreateMode;
//! # menagerie_recipes::testing::doc_example(async |client| {
//! # client.create("/alice", "100", CreateMode::Persistent).await?;
//! let balance = OptimisticTxnRunner::new().run(|t| async move {
//!     let from: i64 = t.get("/alice").await?.unwrap_or(0);
//!     let to: i64 = t.get("/bob").await?.unwrap_or(0);
//!     t.set("/alice", &(from - 10))?;
//!     t.set("/bob", &(to + 10))?;
//!     Ok::<_, Error>(from - 10)
//! })
//! .await?;
//! assert_eq!(balance, 90);
//! # assert_eq!(client.get_data("/bob").await?.0, "10");
//! # Ok(()) });
//! ```
//!
//! etcd calls this software transactional memory (STM). Curator and Kazoo have no equivalent.
//!
//! # Guarantees
//!
//! A transaction is atomic and serializable. It commits only if no znode that it read has changed, and no znode that it
//! found missing has been created. Otherwise the closure runs again, up to [`OptimisticTxnRunner::attempts`] times in
//! total. A transaction that reads one znode and writes nothing is not checked, so its result may be as stale as that
//! of a plain read.
//!
//! Transactions on one client that conflicted on the same znode retry one at a time, so they do not keep conflicting
//! with each other. A retry that takes longer than a second no longer delays the next one. A nested transaction
//! that conflicts on the same znode as its retrying parent waits for that whole second.
//!
//! Nothing is written until the closure returns `Ok`. An error from the closure is returned only if its reads formed a
//! consistent snapshot. If the server rejects a write, the reads are checked too, and the closure runs again if one of
//! them is stale.
//!
//! # Failure handling
//!
//! A commit is applied exactly once, even if its reply is lost. Each commit also writes a GUID to a *witness*, an
//! ephemeral znode owned by the session, conditional on the witness's version. After a lost reply, the witness shows
//! whether the commit was applied. If the session ends or another client deletes the witness before it can be read, the
//! transaction fails with [`Error::Indeterminate`]. After any other session expiry, it continues in the new session.
//!
//! # Fencing
//!
//! None is needed, because the checks and the writes are in one multi.
//!
//! # Znode layout
//!
//! The data znodes belong to the application. Witnesses are `/txn-witnesses/<uuid>`, unless
//! [`OptimisticTxnRunner::witnesses`] sets another directory. A session keeps as many witnesses in a directory as its
//! peak number of concurrent commits there. Each chroot has its own directory, and only the witnesses of the 64 most
//! recently used directories are kept.
//!
//! ZooKeeper has no operation that checks for the absence of a znode, so the commit creates and deletes each znode that
//! was missing when the transaction read or deleted it. This needs the `CREATE` and `DELETE` permissions on its parent,
//! and room in any hard quota. It also fires the parent's child watches.
//!
//! # Limitations
//!
//! - Conflicts are detected by version, and a recreated znode starts again at version 0. If another client deletes a
//!   znode, recreates it and brings it to the same version before the commit, the conflict is missed. Clear the data of
//!   znodes that transactions read instead of deleting them.
//! - A transaction cannot list children, because a multi cannot check a list of children.
//! - A transaction cannot read or delete a path under an ephemeral znode. Its absence cannot be checked, so the commit
//!   fails with `NOCHILDRENFOREPHEMERALS`.
//! - A commit is sent as one request, so it is limited to 1 MiB.
//!
//! # Test coverage
//!
//! Tested with lost replies and contention, and in simulation with seeded fault injection.

mod commit;
mod plan;
mod transaction;
mod witness;

use std::time::Duration;

use menagerie_core::client::Client;
use tokio::sync::oneshot;
use tracing::{Instrument, debug, debug_span};

use crate::common::error::Error;
use crate::common::random;
use crate::session::ambient::{self, on_client};
use crate::session::binding::across_sessions;
use crate::session::combiner::{self, CallCombinerReceiver};
use commit::{OptimisticCommitOutcome, OptimisticTxnCommitter};

pub use transaction::OptimisticTxnContext;

/// The default maximum number of times that the closure runs.
const DEFAULT_ATTEMPTS: usize = 50;

/// The longest time that one transaction's retry can delay the next retry for the same conflicting znode. The limit
/// prevents a deadlock if one closure waits for another.
const MAX_TURN: Duration = Duration::from_secs(1);

/// The default parent of the witnesses: ephemeral znodes that show whether a commit was applied if its reply is lost.
const DEFAULT_WITNESS_DIR: &str = "/txn-witnesses";

/// A reusable runner for transactions, with options.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](OptimisticTxnRunner::on) sets another one.
///
/// ```
/// use menagerie_recipes::txn::OptimisticTxnRunner;
/// # use menagerie_recipes::Error;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// let transactions = OptimisticTxnRunner::new().on(&client).attempts(10);
/// transactions.run(|t| async move { t.write("/greeting", "hello") }).await?;
/// assert_eq!(client.get_data("/greeting").await?.0, "hello");
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "this does nothing until `run` is awaited"]
pub struct OptimisticTxnRunner {
    client: Option<Client>,
    attempts: usize,
    witnesses: String,
}

impl OptimisticTxnRunner {
    /// Creates a runner with the default options.
    pub fn new() -> Self {
        OptimisticTxnRunner { client: None, attempts: DEFAULT_ATTEMPTS, witnesses: DEFAULT_WITNESS_DIR.to_owned() }
    }

    on_client!(client);

    /// Sets the maximum number of times that the closure runs. The default is 50, and the minimum is 1.
    pub fn attempts(mut self, attempts: usize) -> Self {
        self.attempts = attempts.max(1);
        self
    }

    /// Sets the directory of the witness znodes, which is created if it is missing.
    ///
    /// Use this if the client is not allowed to create znodes in the default directory, `/txn-witnesses`.
    pub fn witnesses(mut self, directory: impl Into<String>) -> Self {
        self.witnesses = directory.into();
        self
    }

    /// Runs `work` as one transaction. See the [module documentation](self) for the guarantees.
    ///
    /// # Errors
    /// - Any error that `work` returns.
    /// - [`Error::Conflict`] if every attempt conflicted with another client.
    /// - [`Error::Indeterminate`] if it is unknown whether the commit was applied.
    /// - [`Error::Client`] with `NONODE` if the parent of a new znode is missing, or with `NOTEMPTY` if a deleted znode
    ///   has children.
    /// - [`Error::Client`] with `NOAUTH` or `QUOTAEXCEEDED` if the server refuses a write, including the write to the
    ///   witness.
    /// - [`Error::Client`] with `BADARGUMENTS` if the commit exceeds the client's or the server's request size limit.
    ///
    /// # Cancel safety
    /// Dropping the future abandons the transaction. If the commit was already sent, it may still be applied.
    pub async fn run<R, E, W>(&self, mut work: impl FnMut(OptimisticTxnContext) -> W) -> Result<R, E>
    where
        W: Future<Output = Result<R, E>>,
        E: From<Error>,
    {
        let client = ambient::select(self.client.clone(), &self.witnesses).await?;
        let (mut attempt, mut turn) = (0, None);
        loop {
            let transaction = OptimisticTxnContext::begin(&client, attempt > 0);
            let result = work(transaction.clone()).instrument(debug_span!("txn.attempt", attempt)).await;
            let (rw_set, should_commit) = (&transaction.end(), result.is_ok());
            // Version checks protect the reads, so the commit may use a later session than they did.
            let finish = |session: Client| async move {
                let committer = OptimisticTxnCommitter { client: &session, witnesses: &self.witnesses };
                if should_commit {
                    committer.commit(rw_set.clone()).await
                } else {
                    committer.validate(rw_set.clone()).await
                }
            };
            let outcome = across_sessions(&client, finish).await?;
            drop(turn.take());
            let OptimisticCommitOutcome::Conflict(path) = outcome else { return result };
            attempt += 1;
            debug!(path, attempt, "transaction conflict");
            if attempt >= self.attempts {
                return Err(Error::Conflict { path, attempts: attempt }.into());
            }
            back_off(attempt).await;
            // Wait for this client's earlier retries on the same znode. That is only an optimization, so ignore errors:
            // if the session has ended, the next attempt reports it.
            let session = client.bind_session();
            turn = combiner::call_and_keep_worker(&session, &path, String::new(), (), grant_turns).await.ok();
        }
    }
}

impl Default for OptimisticTxnRunner {
    fn default() -> Self {
        OptimisticTxnRunner::new()
    }
}

/// Sleeps for a random backoff, so that conflicting clients retry at different times. The upper bound doubles from 2 ms
/// to 256 ms.
async fn back_off(attempt: usize) {
    let max_us = 1000 << attempt.min(8);
    tokio::time::sleep(Duration::from_micros(random::below(max_us))).await;
}

/// Lets the transactions that conflicted on one znode retry one at a time. Each caller receives a sender, and the next
/// caller is admitted when that sender is dropped or after `MAX_TURN`.
async fn grant_turns(callers: CallCombinerReceiver<(), oneshot::Sender<!>>) -> ! {
    loop {
        let ((id, ()), (turn, ended)) = (callers.oldest().await, oneshot::channel());
        callers.reply(id, Ok(turn));
        drop(tokio::time::timeout(MAX_TURN, ended).await);
    }
}
