//! The builder for joining the group of members that divide a `Partitioner`'s items.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::wire::{CreateMode, path};
use tokio::sync::{mpsc, watch};
use tracing::{Instrument, debug_span};

use super::PartitionShareStream;
use super::assignment::MemberPartitionAssignment;
use super::item_task::PartitionMemberOptions;
use super::member_task::{PartitionItemSupervisor, PartitionMemberTask};
use super::membership::{PartitionMembership, watch_members};
use super::shares::check_items;
use crate::common::error::Error;
use crate::common::paths::check_name;
use crate::common::request_channel::request_channel;
use crate::guard::monitor::GuardLossPolicy;
use crate::node_keeper::keeper::NodeKeeper;
use crate::node_keeper::spec::{MaintainedZnodeSpec, NodeConflictPolicy};
use crate::reliable_write::parents::{MissingParentPolicy, parents_and_timeout};
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;

/// The default delay between a membership change and the rebalance. It is long enough to batch processes that start
/// together, and short enough to go unnoticed by users.
const DEFAULT_REBALANCE_DELAY: Duration = Duration::from_millis(500);
const DEFAULT_RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The capacity of the channel that delivers acquired partition items to the application's `PartitionShareStream`.
///
/// If a rebalance reassigns an item before the application receives it, a stale entry stays in the channel. The bound
/// stops these entries from accumulating when the application never polls the stream.
const MAX_QUEUED_OFFERS: usize = 64;

/// A builder for a partition member. Await it to join.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::Partitioner;
/// let partition = Partitioner::at("/shards").on(&client);
/// let large =
///     partition.join("large", ["a", "b", "c", "d"]).weight(3).rebalance_delay(Duration::from_millis(20)).await?;
/// let small = partition.join("small", ["a", "b", "c", "d"]).await?;
/// small.assignment().wait_for(|assignment| assignment.items.len() == 1).await?;
/// # drop(large);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the member does not join until this is awaited"]
pub struct PartitionJoinBuilder {
    client: Option<Client>,
    path: String,
    id: String,
    items: Vec<String>,
    weight: u32,
    rebalance_delay: Duration,
    release_within: Option<Duration>,
    loss_policy: GuardLossPolicy,
    parents: MissingParentPolicy,
    on_conflict: NodeConflictPolicy,
    timeout: Option<Duration>,
}

impl PartitionJoinBuilder {
    pub(super) fn new(client: Option<Client>, path: String, id: String, items: Vec<String>) -> Self {
        PartitionJoinBuilder {
            client,
            path,
            id,
            items,
            weight: 1,
            rebalance_delay: DEFAULT_REBALANCE_DELAY,
            release_within: Some(DEFAULT_RELEASE_TIMEOUT),
            loss_policy: GuardLossPolicy::default(),
            parents: MissingParentPolicy::default(),
            on_conflict: NodeConflictPolicy::default(),
            timeout: None,
        }
    }

    /// Sets this member's weight. The default is 1.
    ///
    /// Items are divided in proportion to the weights. A member with weight 0 gets no items and only observes the
    /// membership.
    pub fn weight(mut self, weight: u32) -> Self {
        self.weight = weight;
        self
    }

    /// Sets the delay between a membership change and the rebalance. The default is 500 ms.
    ///
    /// All changes during the delay are handled in one rebalance. A restart moves no items if the member is back
    /// when the delay ends. Later changes do not extend the delay, so in a rolling restart, wait this long after one
    /// member is back before stopping the next. A member also waits this long for its first assignment.
    pub fn rebalance_delay(mut self, time: Duration) -> Self {
        self.rebalance_delay = time;
        self
    }

    /// Sets how long this member may keep a share after it is recalled or lost.
    ///
    /// After this time the share is revoked with [`GuardLossReason::Revoked`](crate::GuardLossReason::Revoked). The
    /// default is 30 seconds, and `None` means no limit.
    pub fn release_within(mut self, time: impl Into<Option<Duration>>) -> Self {
        self.release_within = time.into();
        self
    }

    /// Sets when a share is considered lost. The default is [`GuardLossPolicy::Suspended`].
    pub fn loss_policy(mut self, policy: GuardLossPolicy) -> Self {
        self.loss_policy = policy;
        self
    }

    /// Sets the behavior when another session has joined with the same ID. The default is [`NodeConflictPolicy::Wait`].
    pub fn on_conflict(mut self, on_conflict: NodeConflictPolicy) -> Self {
        self.on_conflict = on_conflict;
        self
    }

    on_client!(client);

    parents_and_timeout!();

    async fn join(self) -> Result<PartitionShareStream, Error> {
        let PartitionJoinBuilder { id, parents, on_conflict, rebalance_delay, loss_policy, release_within, .. } = self;
        check_name(&id)?;
        let items = check_items(self.items)?;
        let client = ambient::select(self.client, &self.path).await?;
        let members = path::join(&self.path, "members");
        let (path, mode, data) = (path::join(&members, &id), CreateMode::Ephemeral, self.weight.to_string().into());
        let spec = MaintainedZnodeSpec { client: client.clone(), path, mode, ttl: None, data, parents, on_conflict };
        let node = NodeKeeper::create(spec).await?;
        let member_path = node.path().to_owned();

        let directory = path::join(&self.path, "items");
        let options = PartitionMemberOptions { directory, id, parents, loss_policy, release_within, rebalance_delay };
        let (offer_sender, offers) = mpsc::channel(MAX_QUEUED_OFFERS);
        let (leave, leave_receiver) = request_channel();
        let (item_sender, items) = watch::channel(Arc::new(items));
        let (assignment, assignment_receiver) = watch::channel(MemberPartitionAssignment::default());
        let membership_stream = watch_members(client.clone(), members, rebalance_delay);
        let (options, item_tasks) = (Arc::new(options), PartitionItemSupervisor::new(offer_sender));
        let membership = PartitionMembership { client: client.bind_session(), members: Vec::new() };
        client.spawn(
            PartitionMemberTask { node, membership_stream, membership, options, items, item_tasks, assignment }
                .run(leave_receiver),
        );
        Ok(PartitionShareStream::new(member_path, offers, leave, item_sender, assignment_receiver))
    }
}

impl IntoFuture for PartitionJoinBuilder {
    type Output = Result<PartitionShareStream, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits until the member's znode exists. Its shares arrive later.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the member ID or an item is not a valid znode name.
    /// - [`Error::Client`] if the server rejects the creation of the znode.
    /// - `Error::Timeout` if the timeout elapses, for example while another session uses the ID.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no znode or watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("partition.join", path = self.path, id = self.id);
        let wait_timeout = RecipeWaitContext::new("partition", self.client.as_ref(), &self.path, self.timeout);
        Box::pin(async move { wait_timeout.apply(self.join()).await }.instrument(span))
    }
}
