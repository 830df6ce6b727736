//! Joining a group, and the handle that keeps a member in it.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::{CreateMode, path};
use tokio::sync::watch;
use tracing::{Instrument, debug_span};

use crate::common::codec::{CodecError, DynCodec};
use crate::common::error::{Error, GuardedWorkError};
use crate::common::paths::check_name;
use crate::guard::held::combine_results;
use crate::node_keeper::keeper::NodeKeeper;
use crate::node_keeper::spec::{MaintainedZnodeSpec, NodeConflictPolicy, PersistentNodeStatus};
use crate::reliable_write::parents::{MissingParentPolicy, parents_and_timeout};
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;

/// A builder for joining a group. Await it to join.
///
/// ```
/// # use menagerie_core::{client::Client, embedded::Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = Server::start().await?;
/// # let client = Client::connect(server.connect_string()).await?;
/// use menagerie_recipes::{Group, NodeConflictPolicy};
/// let group = Group::at("/workers").on(&client);
/// let old = group.join("host-7").await?;
/// // Another process takes over the id.
/// let other = Client::connect(server.connect_string()).await?;
/// let join = Group::join("/workers", "host-7").on(&other).payload("restarted");
/// let new = join.on_conflict(NodeConflictPolicy::Replace).await?;
/// assert_eq!(client.get_data(new.path()).await?.0, "restarted");
/// # drop(old);
/// # Ok(())
/// # }
/// ```
#[must_use = "the group is not joined until this is awaited"]
pub struct GroupJoinBuilder<T = Bytes> {
    client: Option<Client>,
    path: String,
    id: String,
    codec: DynCodec<T>,
    payload: Result<Bytes, CodecError>,
    parents: MissingParentPolicy,
    on_conflict: NodeConflictPolicy,
    timeout: Option<Duration>,
}

impl<T> GroupJoinBuilder<T> {
    pub(super) fn new(client: Option<Client>, path: String, id: String, codec: DynCodec<T>) -> Self {
        let (payload, parents, on_conflict) =
            (Ok(Bytes::new()), MissingParentPolicy::default(), NodeConflictPolicy::default());
        GroupJoinBuilder { client, path, id, codec, payload, parents, on_conflict, timeout: None }
    }

    /// Sets the payload that other processes see for this member. Empty by default.
    ///
    /// The payload is bytes, unless a codec was set with [`with_codec`](super::GroupHandle::with_codec).
    pub fn payload(mut self, payload: impl Into<T>) -> Self {
        self.payload = self.codec.encode(&payload.into());
        self
    }

    /// Sets how to handle an id that another session is already using. Defaults to [`NodeConflictPolicy::Wait`].
    pub fn on_conflict(mut self, on_conflict: NodeConflictPolicy) -> Self {
        self.on_conflict = on_conflict;
        self
    }

    on_client!(client);

    parents_and_timeout!();

    /// Joins the group, runs `work`, and leaves the group.
    ///
    /// Waits until the member's znode is deleted, even if `work` fails.
    ///
    /// # Errors
    /// Any error from joining, from `work`, or from leaving.
    ///
    /// # Cancel safety
    /// Dropping the future cancels `work` and leaves the group in the background.
    pub async fn with<R, E: From<Error>>(
        self,
        work: impl AsyncFnOnce(&GroupMemberGuard<T>) -> Result<R, E>,
    ) -> Result<R, E>
    where
        T: 'static,
    {
        let member = self.await?;
        let outcome = work(&member).await.map_err(GuardedWorkError::Failed);
        combine_results(outcome, member.leave().await)
    }

    async fn join(self) -> Result<GroupMemberGuard<T>, Error> {
        check_name(&self.id)?;
        let GroupJoinBuilder { path: directory, id, codec, payload, parents, on_conflict, .. } = self;
        let (path, mode) = (path::join(&directory, &id), CreateMode::Ephemeral);
        let data = payload.map_err(|source| Error::payload(&path, source))?;
        let client = ambient::select(self.client, &directory).await?;
        let spec = MaintainedZnodeSpec { client, path, mode, ttl: None, data, parents, on_conflict };
        let node = NodeKeeper::create(spec).await?;
        Ok(GroupMemberGuard { id, node, codec })
    }
}

impl<T: 'static> IntoFuture for GroupJoinBuilder<T> {
    type Output = Result<GroupMemberGuard<T>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Joins the group, and waits until the member's znode exists.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the id is not a valid znode name.
    /// - [`Error::Payload`] if the codec cannot encode the payload.
    /// - [`Error::Client`] if the server rejects the create, or if the client may not read the znode.
    /// - `Error::Timeout` if the timeout elapses, for example while another session uses the id.
    /// - [`Error::Client`] or [`Error::Indeterminate`] if the payload is [too large](Error#oversized-writes).
    ///
    /// # Cancel safety
    /// Dropping the future leaves no znode or watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("group.join", path = self.path, id = self.id);
        let wait_timeout = RecipeWaitContext::new("group", self.client.as_ref(), &self.path, self.timeout);
        Box::pin(async move { wait_timeout.apply(self.join()).await }.instrument(span))
    }
}

impl<T> fmt::Debug for GroupJoinBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupJoinBuilder").field("path", &self.path).field("id", &self.id).finish_non_exhaustive()
    }
}

/// A handle that keeps this process in a group.
///
/// The member's znode is recreated after session expiry, or if another client deletes it. Dropping the handle leaves
/// the group in the background.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Group;
/// let member = Group::join("/workers", "host-7").on(&client).payload("idle").await?;
/// member.set("busy").await?; // written; observers see it shortly
/// assert_eq!(client.get_data(member.path()).await?.0, "busy");
/// member.leave().await?;
/// assert!(client.exists("/workers/host-7").await?.is_none());
/// # Ok(()) });
/// ```
#[must_use = "dropping the member leaves the group"]
pub struct GroupMemberGuard<T = Bytes> {
    id: String,
    node: NodeKeeper,
    codec: DynCodec<T>,
}

impl<T> GroupMemberGuard<T> {
    /// Returns the member's id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the path of the member's znode.
    pub fn path(&self) -> &str {
        self.node.path()
    }

    /// Replaces the member's payload, and waits until it or a newer payload has been written.
    ///
    /// If the session has expired, waits for the next session. If another session has taken over the id, waits until
    /// the id is free again.
    ///
    /// # Errors
    /// - The error in [`PersistentNodeStatus::Ended`] if the member's znode is no longer maintained.
    /// - [`Error::Payload`] if the codec cannot encode the payload.
    /// - [`Error::Client`] if the payload is too large or the server rejects it. The previous payload is kept.
    /// - [`Error::Timeout`] if no server has responded for a session timeout. The update stays queued.
    /// - [`Error::Indeterminate`] if the payload seems [too large](Error#oversized-writes) for the server.
    ///
    /// # Cancel safety
    /// The update starts at the first poll. Dropping the future after that does not cancel it.
    pub async fn set(&self, payload: impl Into<T>) -> Result<(), Error> {
        let data = self.codec.encode(&payload.into()).map_err(|source| Error::payload(self.path(), source))?;
        self.node.set(data)?.await
    }

    /// Returns a receiver that reports whether the member's znode currently exists.
    pub fn status(&self) -> watch::Receiver<PersistentNodeStatus> {
        self.node.status()
    }

    /// Leaves the group, and waits until the member's znode is deleted.
    ///
    /// # Errors
    /// - [`Error::Client`] if the server rejects the delete. After `NOAUTH`, it is retried in the background.
    /// - The error in [`PersistentNodeStatus::Ended`] if the member's znode was no longer maintained.
    ///
    /// # Cancel safety
    /// The delete starts at the first poll. Dropping the future after that does not cancel it.
    pub async fn leave(self) -> Result<(), Error> {
        self.node.remove().await
    }
}

impl<T> fmt::Debug for GroupMemberGuard<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupMemberGuard").field("id", &self.id).field("node", &self.node).finish_non_exhaustive()
    }
}
