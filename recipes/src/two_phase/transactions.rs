//! [`TwoPhaseCommit`] and its path-bound handle, which begin, resume, join and list transactions.

use bytes::Bytes;
use futures_util::FutureExt;
use menagerie_core::client::Client;
use menagerie_core::wire::{ErrorCode, Zxid, path};
use uuid::Uuid;

use super::record::TwoPhaseRecord;
use super::txn_node::TwoPhaseTxnZnode;
use super::{TwoPhaseCoordinator, TwoPhaseCoordinatorBuilder, TwoPhaseDecision, TwoPhaseParticipant};
use crate::common::error::Error;
use crate::common::paths::check_name;
use crate::common::pipeline::pipelined;
use crate::common::retry::{children_or_empty, if_exists, until_answered};
use crate::session::ambient::{self, on_client};

/// The entry point for two-phase commit, in which all participants apply a change or none does.
///
/// See the [module documentation](crate::two_phase) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another one, write `TwoPhaseCommit::coordinate("/tx",
/// participants).on(&client)`, or create a reusable handle with `TwoPhaseCommit::at("/tx").on(&client)`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::two_phase::{TwoPhaseCommit, TwoPhaseVote};
/// let id = TwoPhaseCommit::coordinate("/tx", ["bank"]).begin().await?.id().to_owned(); // then the coordinator dies
/// TwoPhaseCommit::participant("/tx", &id, "bank").await?.vote(TwoPhaseVote::Yes, "").await?;
/// let successor = TwoPhaseCommit::resume("/tx", &id).await?;
/// assert!(successor.decision().await?.is_committed());
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct TwoPhaseCommit(());

impl TwoPhaseCommit {
    /// Creates a builder for a transaction under `path`. Call [`begin`](TwoPhaseCoordinatorBuilder::begin) to start it.
    ///
    /// Duplicate participant names are ignored.
    pub fn coordinate(
        path: impl Into<String>,
        participants: impl IntoIterator<Item = impl Into<String>>,
    ) -> TwoPhaseCoordinatorBuilder {
        TwoPhaseCommit::at(path).coordinate(participants)
    }

    /// Takes over as coordinator of an existing transaction. See [`TwoPhaseCommitClient::resume`].
    pub async fn resume(path: impl Into<String>, id: &str) -> Result<TwoPhaseCoordinator, Error> {
        TwoPhaseCommit::at(path).resume(id).await
    }

    /// Lists the unfinished transactions under `path`. See [`TwoPhaseCommitClient::unfinished`].
    pub async fn unfinished(path: impl Into<String>) -> Result<Vec<UnfinishedTwoPhaseTxn>, Error> {
        TwoPhaseCommit::at(path).unfinished().await
    }

    /// Opens a transaction as the participant `name`. See [`TwoPhaseCommitClient::participant`].
    pub async fn participant(
        path: impl Into<String>,
        id: &str,
        name: impl Into<String>,
    ) -> Result<TwoPhaseParticipant, Error> {
        TwoPhaseCommit::at(path).participant(id, name).await
    }

    /// Creates a reusable handle for the transactions under `path`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::two_phase::{TwoPhaseCommit, TwoPhaseVote};
    /// let transactions = TwoPhaseCommit::at("/tx").on(&client);
    /// let tx = transactions.coordinate(["a", "b"]).begin().await?;
    /// let participant = transactions.participant(tx.id(), "a").await?;
    /// participant.vote(TwoPhaseVote::No, "out of stock").await?;
    /// assert_eq!(tx.decision().await?.to_string(), "aborted: a: out of stock");
    /// participant.done().await?;
    /// assert!(transactions.unfinished().await?.is_empty());
    /// # Ok(()) });
    /// ```
    pub fn at(path: impl Into<String>) -> TwoPhaseCommitClient {
        TwoPhaseCommitClient { client: None, path: path.into() }
    }
}

/// A reusable handle for the transactions under one path, created by [`TwoPhaseCommit::at`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::two_phase::TwoPhaseCommit;
/// let transactions = TwoPhaseCommit::at("/tx").on(&client);
/// let order = transactions.coordinate(["bank", "shop"]).payload("order 17").begin().await?;
/// let refund = transactions.coordinate(["bank"]).payload("refund 3").begin().await?;
/// let open: Vec<_> = transactions.unfinished().await?.into_iter().map(|txn| txn.id).collect();
/// assert_eq!(open, [order.id(), refund.id()]);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct TwoPhaseCommitClient {
    client: Option<Client>,
    path: String,
}

/// A transaction that is undecided, or whose decision has not been acknowledged by all participants that voted.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let transactions = menagerie_recipes::TwoPhaseCommit::at("/tx").on(&client);
/// # transactions.coordinate(["bank", "shop"]).begin().await?;
/// for txn in transactions.unfinished().await? {
///     if txn.decision.is_none() && txn.participants.iter().any(|name| name == "shop") {
///         transactions.resume(&txn.id).await?.abort("the shop is closed").await?;
///     }
/// }
/// assert!(transactions.unfinished().await?.iter().all(|txn| txn.decision.is_some()));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnfinishedTwoPhaseTxn {
    /// The transaction's ID, for use with [`TwoPhaseCommit::resume`] and [`TwoPhaseCommit::participant`].
    pub id: String,
    /// The names of all participants.
    pub participants: Vec<String>,
    /// The payload that describes the change.
    pub payload: Bytes,
    /// The decision, or `None` if the transaction is still open.
    pub decision: Option<TwoPhaseDecision>,
}

impl TwoPhaseCommitClient {
    on_client!(client);

    /// Creates a builder for a transaction. Call [`begin`](TwoPhaseCoordinatorBuilder::begin) to start it.
    ///
    /// Duplicate participant names are ignored.
    pub fn coordinate(&self, participants: impl IntoIterator<Item = impl Into<String>>) -> TwoPhaseCoordinatorBuilder {
        TwoPhaseCoordinatorBuilder::new(self.client.clone(), self.path.clone(), participants)
    }

    /// Takes over as coordinator of an open or decided transaction, for example after its coordinator died.
    ///
    /// The transaction's timeout restarts for the new coordinator.
    ///
    /// # Errors
    /// - [`Error::Client`] with `NONODE` if the transaction does not exist.
    /// - [`Error::Malformed`] if the znode does not contain a transaction.
    ///
    /// # Cancel safety
    /// This method is read-only and cancel safe.
    pub async fn resume(&self, id: &str) -> Result<TwoPhaseCoordinator, Error> {
        let node = self.node(id).await?;
        let record = node.read_latest().await?.record;
        Ok(TwoPhaseCoordinator::new(node, record))
    }

    /// Lists the transactions that are undecided or not fully acknowledged, oldest first.
    ///
    /// # Errors
    /// - [`Error::Malformed`] if a transaction's znode contains invalid data.
    /// - [`Error::Client`] if the server rejects a read.
    ///
    /// Such a transaction is not skipped, because it may have committed. To recover the other transactions in the
    /// meantime, use [`TwoPhaseCommitClient::unfinished_with_errors`].
    ///
    /// # Cancel safety
    /// This method is read-only and cancel safe.
    pub async fn unfinished(&self) -> Result<Vec<UnfinishedTwoPhaseTxn>, Error> {
        self.unfinished_with_errors().await?.into_iter().collect()
    }

    /// Like [`TwoPhaseCommitClient::unfinished`], but returns a separate error for each transaction that is malformed
    /// or whose ACL denies the read. These errors name the znode, and come after the other transactions.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects the listing.
    ///
    /// # Cancel safety
    /// This method is read-only and cancel safe.
    pub async fn unfinished_with_errors(&self) -> Result<Vec<Result<UnfinishedTwoPhaseTxn, Error>>, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        until_answered(|| client.sync(&self.path)).await?;
        let names = children_or_empty(&client, &self.path).await?;
        let ids = names.into_iter().filter(|name| Uuid::try_parse(name).is_ok());
        let read = |id| {
            self.read_unfinished(&client, id).map(|read| match read {
                Err(Error::Client(error)) if error.code() == Some(ErrorCode::NoAuth) => Ok(Some(Err(error.into()))),
                Err(error @ Error::Malformed { .. }) => Ok(Some(Err(error))),
                read => read.map(|found| found.map(Ok)),
            })
        };
        let mut found: Vec<_> = pipelined(ids.map(read).collect()).await?.into_iter().flatten().collect();
        found.sort_by_key(|read| read.as_ref().map(|(created, _)| *created).map_err(drop));
        Ok(found.into_iter().map(|read| read.map(|(_, unfinished)| unfinished)).collect())
    }

    /// Opens the transaction `id` as the participant `name`, to vote or to recover after a crash.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the transaction has no such participant.
    /// - The errors of [`TwoPhaseCommitClient::resume`].
    ///
    /// # Cancel safety
    /// This method is read-only and cancel safe.
    pub async fn participant(&self, id: &str, name: impl Into<String>) -> Result<TwoPhaseParticipant, Error> {
        TwoPhaseParticipant::open(self.node(id).await?, name.into()).await
    }

    /// Returns a transaction and the zxid that created it, or `None` if it has finished.
    async fn read_unfinished(
        &self,
        client: &Client,
        id: String,
    ) -> Result<Option<(Zxid, UnfinishedTwoPhaseTxn)>, Error> {
        let path = path::join(&self.path, &id);
        let Some((data, stat)) = if_exists(|| client.get_data(&path)).await? else { return Ok(None) };
        let TwoPhaseRecord { decision, participants, payload, .. } = TwoPhaseRecord::decode(&path, &data)?;
        Ok(Some((stat.czxid, UnfinishedTwoPhaseTxn { id, participants, payload, decision })))
    }

    async fn node(&self, id: &str) -> Result<TwoPhaseTxnZnode, Error> {
        check_name(id)?;
        let client = ambient::select(self.client.clone(), &self.path).await?;
        Ok(TwoPhaseTxnZnode { client, path: path::join(&self.path, id) })
    }
}
