//! The [`Group`] entry point and its per-path handle.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::Client;

use super::{GroupJoinBuilder, GroupWatcher};
use crate::common::codec::{Codec, DynCodec, RawCodec};
use crate::common::error::Error;
use crate::session::ambient::{self, on_client};

/// A group of processes, each with a unique id. See [the module](crate::group) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another client, add `.on(&client)`, as in
/// `Group::join("/workers", "host-7").on(&client)`. `Group::at("/workers").on(&client)` returns a reusable handle.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::Group;
/// let member = Group::join("/workers", "host-7").await?;
/// let mut members = Group::members("/workers").await?.watch();
/// assert_eq!(members.borrow().len(), 1);
/// member.leave().await?;
/// members.wait_for(|members| members.is_empty()).await?;
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Group(());

impl Group {
    /// Joins the group at `path` as member `id`.
    ///
    /// Returns a builder: set any options, then await it to get the member handle.
    pub fn join(path: impl Into<String>, id: impl Into<String>) -> GroupJoinBuilder {
        Group::at(path).join(id)
    }

    /// Watches the members of the group at `path`. See [`GroupHandle::members`].
    pub async fn members(path: impl Into<String>) -> Result<GroupWatcher, Error> {
        Group::at(path).members().await
    }

    /// Returns a reusable handle for the group at `path`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::Group;
    /// let group = Group::at("/workers").on(&client);
    /// let first = group.join("a").await?;
    /// let second = group.join("b").await?;
    /// let names: Vec<_> = group.members().await?.now().iter().map(|peer| peer.id.clone()).collect();
    /// assert_eq!(names, ["a", "b"]);
    /// # Ok(()) });
    /// ```
    pub fn at(path: impl Into<String>) -> GroupHandle {
        GroupHandle { client: None, path: path.into(), codec: Arc::new(RawCodec) }
    }
}

/// A reusable handle for the [`Group`] at one path. Created by [`Group::at`].
///
/// `T` is the type of the members' payloads. It is `Bytes` unless a codec is set with [`with_codec`](Self::with_codec).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Group;
/// let group = Group::at("/workers").on(&client);
/// let (first, second) = (group.join("host-1").await?, group.join("host-2").await?);
/// let mut members = group.members().await?.watch();
/// drop(first); // leaves the group in the background
/// let remaining = members.wait_for(|members| members.len() == 1).await?;
/// assert_eq!(remaining[0].id, second.id());
/// # Ok(()) });
/// ```
pub struct GroupHandle<T = Bytes> {
    client: Option<Client>,
    path: String,
    codec: DynCodec<T>,
}

impl<T> GroupHandle<T> {
    on_client!(client);

    /// Returns a handle for the same group that encodes and decodes payloads with `codec`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::{Group, codec::JsonCodec};
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Load {
    ///     tasks: u32,
    /// }
    ///
    /// let group = Group::at("/workers").on(&client).with_codec::<Load>(JsonCodec);
    /// let member = group.join("host-7").payload(Load { tasks: 3 }).await?;
    /// member.set(Load { tasks: 4 }).await?;
    /// let peers = group.members().await?.now();
    /// assert_eq!(peers[0].value()?.tasks, 4);
    /// # Ok(()) });
    /// ```
    pub fn with_codec<U>(self, codec: impl Codec<U> + Send + Sync + 'static) -> GroupHandle<U> {
        GroupHandle { client: self.client, path: self.path, codec: Arc::new(codec) }
    }

    /// Joins the group as member `id`.
    ///
    /// Returns a builder: set any options, then await it to get the member handle.
    pub fn join(&self, id: impl Into<String>) -> GroupJoinBuilder<T> {
        GroupJoinBuilder::new(self.client.clone(), self.path.clone(), id.into(), Arc::clone(&self.codec))
    }
}

impl<T: 'static> GroupHandle<T> {
    /// Reads the group's members and keeps the list up to date. If the group znode does not exist, the list is empty.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects a read.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no watch behind.
    pub async fn members(&self) -> Result<GroupWatcher<T>, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        GroupWatcher::open(client, self.path.clone(), Arc::clone(&self.codec)).await
    }
}

impl<T> Clone for GroupHandle<T> {
    fn clone(&self) -> Self {
        GroupHandle { client: self.client.clone(), path: self.path.clone(), codec: Arc::clone(&self.codec) }
    }
}

impl<T> fmt::Debug for GroupHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupHandle").field("path", &self.path).finish_non_exhaustive()
    }
}
