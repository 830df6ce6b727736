//! [`Partitioner`] and its path-bound handle, from which members join.

use menagerie_core::client::Client;

use super::PartitionJoinBuilder;
use crate::session::ambient::on_client;

/// A set of items that is divided among a changing group of members.
///
/// See the [module documentation](crate::partition) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another one, write `Partitioner::join("/shards",
/// "host-7", items).on(&client)`, or create a reusable handle with `Partitioner::at("/shards").on(&client)`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use futures_util::{StreamExt, TryStreamExt};
/// use menagerie_recipes::{Partitioner, partition::PartitionShareGuard};
/// let mut shares = Partitioner::join("/shards", "host-7", ["red", "blue"]).await?;
/// let held: Vec<PartitionShareGuard> = shares.by_ref().take(2).try_collect().await?; // the only member gets both
/// assert_ne!(held[0].item(), held[1].item());
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Partitioner(());

impl Partitioner {
    /// Joins the partition at `path` as the member `id`.
    ///
    /// All members must pass the same `items`. Await the returned builder to join, optionally after setting options.
    pub fn join(
        path: impl Into<String>,
        id: impl Into<String>,
        items: impl IntoIterator<Item = impl Into<String>>,
    ) -> PartitionJoinBuilder {
        Partitioner::at(path).join(id, items)
    }

    /// Creates a reusable handle for the partition at `path`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::Partitioner;
    /// let partition = Partitioner::at("/shards").on(&client);
    /// let first = partition.join("a", ["red", "green", "blue", "black"]).await?;
    /// let second = partition.join("b", ["red", "green", "blue", "black"]).await?;
    /// for shares in [&first, &second] {
    ///     shares.assignment().wait_for(|assignment| assignment.items.len() == 2).await?;
    /// }
    /// # Ok(()) });
    /// ```
    pub fn at(path: impl Into<String>) -> PartitionerHandle {
        PartitionerHandle { client: None, path: path.into() }
    }
}

/// A reusable handle for the [`Partitioner`] at one path, created by [`Partitioner::at`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Partitioner;
/// let shards = Partitioner::at("/shards").on(&client);
/// let one = shards.join("host-1", ["red", "blue"]).await?;
/// let two = shards.join("host-2", ["red", "blue"]).await?;
/// one.leave().await?;
/// let mut assignment = two.assignment();
/// assert_eq!(assignment.wait_for(|assignment| assignment.members == ["host-2"]).await?.items.len(), 2);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct PartitionerHandle {
    client: Option<Client>,
    path: String,
}

impl PartitionerHandle {
    on_client!(client);

    /// Joins the partition as the member `id`.
    ///
    /// All members must pass the same `items`. Await the returned builder to join, optionally after setting options.
    pub fn join(
        &self,
        id: impl Into<String>,
        items: impl IntoIterator<Item = impl Into<String>>,
    ) -> PartitionJoinBuilder {
        let items = items.into_iter().map(Into::into).collect();
        PartitionJoinBuilder::new(self.client.clone(), self.path.clone(), id.into(), items)
    }
}
