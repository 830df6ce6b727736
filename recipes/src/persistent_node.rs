//! A znode that is recreated automatically if it is deleted or its session expires.
//!
//! ```
//! use menagerie_recipes::{PersistentNode, persistent_node::PersistentNodeKind};
//! # menagerie_recipes::testing::doc_example(async |client| {
//! let node = PersistentNode::start("/services/web/host-7", PersistentNodeKind::Ephemeral, "10.0.0.7:80").await?;
//! client.delete(node.path(), -1).await?; // simulate an accidental delete
//! node.set("10.0.0.7:8080").await?;
//! assert_eq!(client.get_data(node.path()).await?.0, "10.0.0.7:8080");
//! node.remove().await?;
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** While the handle exists and the client has a session, the znode exists with the data that was set
//!   last. It is recreated after a delete or session expiry, and rewritten if another client changes its data. If
//!   another session has taken the path, the znode is recreated once the path is free. A fatal error, such as `NOAUTH`
//!   or the expiry of a client that is bound to one session, ends the maintenance and deletes the znode if possible. A
//!   TTL znode may otherwise stay until it expires. A rejected [`PersistentNode::set`] is not fatal:
//!   the previous data is kept. If a quota refuses to restore the znode, the write is retried until there is space.
//!   At the server's limit on watches, the znode is read once a second instead of watched.
//! * **Failures.** If the process dies, an ephemeral znode remains until the session expires, a TTL znode remains for
//!   about its TTL, and a persistent znode remains indefinitely. Lost replies are handled transparently.
//! * **Fencing.** None: the znode grants no exclusive access.
//! * **Cancel safety.** Dropping the handle, or the future that creates it, deletes the znode in the background, for
//!   every kind of znode. [`PersistentNode::remove`] also waits for the delete. On the same client, a new handle for a
//!   non-ephemeral znode waits for that delete first. Dropping the future of [`PersistentNode::set`] does not undo the
//!   update.
//! * **Layout.** The znode is `<path>` itself, as in Apache Curator's class of the same name. A TTL znode has a child
//!   `touch` with the same TTL, as in `PersistentTtlNode` since Curator 5.9. A container znode created by an earlier
//!   Curator version is adopted unchanged.
//! * **Testing.** Tested with deletions, lost replies and session expiry.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::wire::{CreateMode, path};
use tokio::sync::{oneshot, watch};
use tracing::{debug, warn};

use crate::common::error::Error;
use crate::common::retry::{Backoff, until_answered};
use crate::node_keeper::keeper::{NodeKeepAliveGuard, NodeKeeper, wait_for_failure};
use crate::node_keeper::spec::{MaintainedZnodeSpec, NodeConflictPolicy, PersistentNodeStatus, TOUCH};
use crate::reliable_write::parents::{MissingParentPolicy, parents_and_timeout};
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;

/// How many times the `touch` child is written per TTL period.
const TOUCHES_PER_TTL: u32 = 2;

/// The kind of znode to maintain, which decides how long it outlives a process that dies.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::persistent_node::{PersistentNodeKind, PersistentNode};
/// let node = PersistentNode::start("/status", PersistentNodeKind::Persistent, "draining")
///     .on(&client)
///     .timeout(Duration::from_secs(60))
///     .await?;
/// assert_eq!(client.exists(node.path()).await?.ok_or("znode is missing")?.ephemeral_owner, 0);
/// node.remove().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum PersistentNodeKind {
    /// An ephemeral znode, which is deleted when the session ends.
    Ephemeral,
    /// A persistent znode, which remains indefinitely.
    Persistent,
    /// A container znode, which the server deletes some time after its last child is deleted.
    Container,
    /// A znode that the server deletes after neither it nor its `touch` child has been written for this TTL.
    ///
    /// The child is written twice per TTL. The znode outlives the session if the TTL is longer than the session
    /// timeout. The server must have `extendedTypesEnabled` set, and may delete the znode some time after the TTL has
    /// passed.
    ///
    /// An existing `touch` child is replaced if the ACL allows it, so that it has this TTL. Handles that share a znode
    /// must therefore use the same TTL and ACL. The znode itself keeps its kind and TTL if it already exists, so after
    /// a crash it can outlast the child.
    Ttl(Duration),
}

/// The payload of a request to stop the periodic writes that keep a TTL znode from expiring. The task that makes the
/// writes drops this sender once it has stopped, which wakes the requester.
type TtlRefreshStoppedSender = oneshot::Sender<()>;

/// A handle that keeps a znode in place. See [the module](self) for its guarantees.
///
/// Dropping the handle deletes the znode in the background.
///
/// Uses the [ambient client](crate::ambient) unless another one is set with [`on`](PersistentNodeBuilder::on).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::persistent_node::{PersistentNodeKind, PersistentNode};
/// let node = PersistentNode::start("/status", PersistentNodeKind::Ephemeral, "host-7").on(&client).await?;
/// node.set("host-7, busy").await?;
/// assert_eq!(client.get_data("/status").await?.0, "host-7, busy");
/// node.remove().await?;
/// assert!(client.exists("/status").await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the handle deletes the znode"]
pub struct PersistentNode {
    node: NodeKeeper,
    /// The stop signal for the task that refreshes a TTL znode, or `None` for other kinds of znode. Using or dropping
    /// it stops the periodic writes.
    touching: Option<oneshot::Sender<TtlRefreshStoppedSender>>,
}

impl PersistentNode {
    /// Creates a znode at `path` and keeps it in place.
    ///
    /// Returns a builder: set any options, then await it to get the handle.
    pub fn start(path: impl Into<String>, kind: PersistentNodeKind, data: impl Into<Bytes>) -> PersistentNodeBuilder {
        let (parents, on_conflict) = (MissingParentPolicy::default(), NodeConflictPolicy::default());
        let (path, data) = (path.into(), data.into());
        PersistentNodeBuilder { client: None, path, kind, data, parents, on_conflict, timeout: None }
    }

    /// Returns the path of the znode.
    pub fn path(&self) -> &str {
        self.node.path()
    }

    /// Replaces the znode's data, and waits until this or newer data has been written.
    ///
    /// # Errors
    /// - The error in [`PersistentNodeStatus::Ended`] if the znode is no longer maintained.
    /// - [`Error::Client`] if the data is too large or the server rejects it. The previous data is kept.
    /// - [`Error::Timeout`] if no server has responded for a session timeout. The update stays queued.
    /// - [`Error::Indeterminate`] if the data seems [too large](Error#oversized-writes) for the server.
    ///
    /// # Cancel safety
    /// The update starts at the first poll. Dropping the future after that does not cancel it.
    pub async fn set(&self, data: impl Into<Bytes>) -> Result<(), Error> {
        self.node.set(data.into())?.await
    }

    /// Returns a receiver for the znode's last known status.
    pub fn status(&self) -> watch::Receiver<PersistentNodeStatus> {
        self.node.status()
    }

    /// Deletes the znode and waits until it is gone.
    ///
    /// # Errors
    /// - [`Error::Client`] if the server rejects the delete, for example with `NOTEMPTY` if the znode has children.
    /// - [`Error::Timeout`] if the znode is not ephemeral and no server has responded for a session timeout.
    /// - The error in [`PersistentNodeStatus::Ended`] if the znode was no longer maintained.
    ///
    /// # Cancel safety
    /// The delete starts at the first poll. Dropping the future after that does not cancel it.
    pub async fn remove(self) -> Result<(), Error> {
        if let Some(touching) = self.touching {
            let (stopped, done) = oneshot::channel();
            if touching.send(stopped).is_ok() {
                // No value is ever sent. The sender is dropped once the writes have stopped.
                drop(done.await);
            }
        }
        self.node.remove().await
    }
}

/// A builder for a [`PersistentNode`]. Await it to create the znode and get the handle.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{MissingParentPolicy, persistent_node::{PersistentNodeKind, PersistentNode}};
/// let builder = PersistentNode::start("/services/web", PersistentNodeKind::Ephemeral, "10.0.0.7:80")
///     .on(&client)
///     .parents(MissingParentPolicy::Persistent);
/// assert!(client.exists("/services").await?.is_none(), "nothing is created yet");
/// let web = builder.await?;
/// assert_eq!(client.get_data(web.path()).await?.0, "10.0.0.7:80");
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the znode is not created until this is awaited"]
pub struct PersistentNodeBuilder {
    client: Option<Client>,
    path: String,
    kind: PersistentNodeKind,
    data: Bytes,
    parents: MissingParentPolicy,
    on_conflict: NodeConflictPolicy,
    timeout: Option<Duration>,
}

impl PersistentNodeBuilder {
    on_client!(client);

    /// Sets how to handle an existing znode at the path. Defaults to [`NodeConflictPolicy::Wait`].
    ///
    /// If neither the existing znode nor the requested kind is ephemeral, there is no conflict: the existing znode is
    /// adopted.
    pub fn on_conflict(mut self, on_conflict: NodeConflictPolicy) -> Self {
        self.on_conflict = on_conflict;
        self
    }

    parents_and_timeout!();

    async fn begin(self) -> Result<PersistentNode, Error> {
        let client = ambient::select(self.client, &self.path).await?;
        let PersistentNodeBuilder { path, kind, data, parents, on_conflict, .. } = self;
        let (mode, ttl) = match kind {
            PersistentNodeKind::Ephemeral => (CreateMode::Ephemeral, None),
            PersistentNodeKind::Persistent => (CreateMode::Persistent, None),
            PersistentNodeKind::Container => (CreateMode::Container, None),
            // Periodic writes to a `touch` child keep this znode alive. The znode needs a TTL too, so that it does not
            // leak if the process dies before creating that child.
            PersistentNodeKind::Ttl(ttl) => (CreateMode::Persistent, Some(ttl)),
        };
        let child = path::join(&path, TOUCH);
        let spec = MaintainedZnodeSpec { client: client.clone(), path, mode, ttl, data, parents, on_conflict };
        let node = NodeKeeper::create(spec).await?;
        let Some(ttl) = ttl else { return Ok(PersistentNode { node, touching: None }) };
        let started = start_touching(&client, child, ttl, node.status(), node.keep_alive()).await;
        match started {
            Ok(touching) => Ok(PersistentNode { node, touching: Some(touching) }),
            Err(error) => {
                node.abort();
                Err(error)
            }
        }
    }
}

impl IntoFuture for PersistentNodeBuilder {
    type Output = Result<PersistentNode, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Creates the znode, and waits until it exists.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects a request. An existing znode that cannot be overwritten is left
    /// unchanged. If only the write of the `touch` child fails, an adopted znode remains, with the new data.
    /// A non-ephemeral znode that this client may not read also remains, because its creator cannot be verified.
    /// Also fails if the data is [too large](Error#oversized-writes), and with [`Error::Unsupported`] if a TTL znode is
    /// requested and the server does not have `extendedTypesEnabled` set.
    ///
    /// # Cancel safety
    /// Dropping the future removes its watch and deletes the znode in the background, even if it was adopted. A timeout
    /// has the same effect. A non-ephemeral znode can remain if the reply to the create had not arrived and another
    /// client has overwritten the data.
    fn into_future(self) -> Self::IntoFuture {
        let wait_timeout = RecipeWaitContext::new("persistent node", self.client.as_ref(), &self.path, self.timeout);
        Box::pin(wait_timeout.apply(self.begin()))
    }
}

/// Creates the `touch` child, and spawns a task that writes it periodically until the returned sender is used or
/// dropped, or a fatal error ends the maintenance of the parent.
///
/// The parent's [`NodeKeeper`] deletes both znodes. If the handle is dropped, `keep_parent` delays that until the task
/// can no longer recreate the child.
async fn start_touching(
    client: &Client,
    child: String,
    ttl: Duration,
    mut parent_status: watch::Receiver<PersistentNodeStatus>,
    keep_parent: NodeKeepAliveGuard,
) -> Result<oneshot::Sender<TtlRefreshStoppedSender>, Error> {
    tokio::select! {
        biased;
        Some(error) = wait_for_failure(&mut parent_status) => return Err(error),
        touched = first_touch(client, &child, ttl) => touched?,
    }
    let (stop_tx, stop_rx) = oneshot::channel();
    client.spawn(keep_touching(client.clone(), child, ttl, stop_rx, parent_status, keep_parent));
    Ok(stop_tx)
}

async fn keep_touching(
    client: Client,
    child: String,
    ttl: Duration,
    stop_rx: oneshot::Receiver<TtlRefreshStoppedSender>,
    mut parent_status: watch::Receiver<PersistentNodeStatus>,
    keep_parent: NodeKeepAliveGuard,
) {
    let touches = async {
        let mut has_warned = false;
        while !client.has_ended() {
            tokio::time::sleep(ttl / TOUCHES_PER_TTL).await;
            match touch(&client, &child, ttl).await {
                Ok(_) => has_warned = false,
                Err(error) if error.is_rejection() && !has_warned => {
                    has_warned = true;
                    warn!(child, %error, "cannot refresh TTL znode; retrying, but it may expire meanwhile");
                }
                Err(error) => debug!(child, %error, "failed to refresh TTL znode"),
            }
        }
    };
    let stopped = tokio::select! {
        biased;
        Some(_error) = wait_for_failure(&mut parent_status) => None,
        stopped = stop_rx => stopped.ok(),
        () = touches => None,
    };
    drop((keep_parent, stopped));
}

/// Like [`touch`], but also replaces an existing child. That child may have a shorter TTL, which clients cannot read,
/// and would then expire between two writes.
async fn first_touch(client: &Client, child: &str, ttl: Duration) -> Result<(), Error> {
    if touch(client, child, ttl).await? {
        let options = || CreateOptions::new(CreateMode::Persistent).ttl(ttl);
        let replace = || client.multi().delete(child, Version::Any).create(child, "", options()).commit();
        if let Err(error) = until_answered(replace).await {
            warn!(
                child,
                %error,
                "cannot recreate a TTL znode's keep-alive child with the configured TTL; if the child's old TTL is \
                 shorter, both znodes may expire between refreshes"
            );
        }
    }
    Ok(())
}

/// Writes the `touch` child to restart its TTL, and creates it if it is missing. Returns whether the child existed.
/// Idempotent.
async fn touch(client: &Client, child: &str, ttl: Duration) -> Result<bool, Error> {
    let mut backoff = Backoff::new();
    loop {
        match client.set_data(child, "", Version::Any).await {
            Err(error) if error.is_no_node() => {}
            Err(error) if error.is_retryable() => {
                backoff.pause().await;
                continue;
            }
            written => return Ok(written.map(|_| true)?),
        }
        match client.create(child, "", CreateOptions::new(CreateMode::Persistent).ttl(ttl)).await {
            Err(error) if error.is_node_exists() => {}
            // `NONODE` means that the parent is missing. The caller stops waiting if it cannot be recreated.
            Err(error) if error.is_no_node() || error.is_retryable() => backoff.pause().await,
            created => return Ok(created.map(|_| false)?),
        }
    }
}
