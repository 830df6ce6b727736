//! The description of a znode to keep in place, and its status.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, CreateOptions};
use menagerie_core::wire::CreateMode;

use crate::common::error::Error;
use crate::reliable_write::parents::MissingParentPolicy;

/// The name of the child that is written periodically to keep a TTL znode alive.
pub(crate) const TOUCH: &str = "touch";

/// How to handle a znode that another session has already created at the same path.
///
/// If neither the existing znode nor the requested one is ephemeral, there is no conflict: the existing znode is
/// adopted and its data is overwritten.
///
/// ```
/// # use menagerie_core::{client::Client, embedded::Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = Server::start().await?;
/// # let client = Client::connect(server.connect_string()).await?;
/// # let other = Client::connect(server.connect_string()).await?;
/// use menagerie_recipes::persistent_node::PersistentNodeKind;
/// use menagerie_recipes::{NodeConflictPolicy, PersistentNode, PersistentNodeStatus};
/// let old = PersistentNode::start("/owner", PersistentNodeKind::Ephemeral, "old").on(&client).await?;
/// let new = PersistentNode::start("/owner", PersistentNodeKind::Ephemeral, "new")
///     .on(&other)
///     .on_conflict(NodeConflictPolicy::Replace)
///     .await?;
/// assert_eq!(other.get_data("/owner").await?.0, "new");
/// old.status().wait_for(|status| matches!(status, PersistentNodeStatus::Absent)).await?; // until the new owner leaves
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum NodeConflictPolicy {
    /// Waits until the other znode is deleted. This suits a restarted process, whose old znode disappears when its old
    /// session expires.
    #[default]
    Wait,
    /// Replaces the other znode, so that the newest process owns the path. This happens only at startup: a process that
    /// is itself replaced later waits.
    ///
    /// If the requested znode is not ephemeral, the replacement has to fall between two updates of the other znode, so
    /// an owner that writes constantly delays it. Failed attempts are retried with backoff.
    Replace,
}

/// The status of a znode that a recipe keeps in place, such as a group member's.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Group, PersistentNodeStatus};
/// let me = Group::join("/workers", "host-7").on(&client).await?;
/// let mut status = me.status();
/// let current = client.session_id();
/// assert!(matches!(*status.borrow_and_update(), PersistentNodeStatus::Present { session } if session == current));
/// client.close().await?;
/// status.wait_for(|status| matches!(status, PersistentNodeStatus::Ended(_))).await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum PersistentNodeStatus {
    /// The znode has not been created yet, is being recreated, or its path is taken by another session. This is also
    /// the final status once its handle has been dropped, or was used to remove it.
    Absent,
    /// The znode exists, as far as the client knows.
    Present {
        /// The id of the session that maintains the znode.
        session: i64,
    },
    /// The znode is no longer maintained, because of a fatal error.
    Ended(
        /// The error that stopped the maintenance.
        Error,
    ),
}

/// The description of a znode to keep in place.
#[derive(Debug, Clone)]
pub(crate) struct MaintainedZnodeSpec {
    pub(crate) client: Client,
    pub(crate) path: String,
    pub(crate) mode: CreateMode,
    /// The znode's TTL: how long it survives without writes or children. `None` means no TTL. A znode with a TTL is
    /// deleted after its [`TOUCH`] child.
    pub(crate) ttl: Option<Duration>,
    pub(crate) data: Bytes,
    pub(crate) parents: MissingParentPolicy,
    pub(crate) on_conflict: NodeConflictPolicy,
}

impl MaintainedZnodeSpec {
    /// Returns the options for creating the znode.
    pub(super) fn options(&self) -> CreateOptions {
        let options = CreateOptions::new(self.mode);
        match self.ttl {
            Some(ttl) => options.ttl(ttl),
            None => options,
        }
    }
}
