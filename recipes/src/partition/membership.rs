//! Tracking of a partition's members.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use menagerie_core::client::Client;

use super::assignment::PartitionMemberInfo;
use crate::common::error::Error;
use crate::session::binding::next_session;
use crate::watch::children::WatchedChildrenCache;

/// The members among which a partitioner divides its items, at one point in time.
pub(super) struct PartitionMembership {
    /// A handle bound to the session in which the members were read.
    pub(super) client: Client,
    pub(super) members: Vec<PartitionMemberInfo>,
}

/// A stream that yields the member list whenever the membership or the session changes.
///
/// It ends after an error. Session expiry is not an error: the stream continues in a new session.
pub(super) type PartitionMembershipStream = Pin<Box<dyn Stream<Item = Result<PartitionMembership, Error>> + Send>>;

/// Watches the directory `members`. Waits for `rebalance_delay` before each read, including the first, so that further
/// changes are batched.
pub(super) fn watch_members(client: Client, members: String, rebalance_delay: Duration) -> PartitionMembershipStream {
    let children = WatchedChildrenCache::new(client.bind_session(), members);
    let watcher = PartitionMembershipWatcher { client, children, rebalance_delay, last_yielded: None };
    Box::pin(stream::try_unfold(watcher, async |mut watcher| Ok(Some((watcher.next().await?, watcher)))))
}

/// The state of the stream that watches a partition's members. After a change it waits for `rebalance_delay` before it
/// reads the member list, so that a burst of changes causes one rebalance.
struct PartitionMembershipWatcher {
    /// The client as the application passed it. It provides the next session after an expiry.
    client: Client,
    children: WatchedChildrenCache,
    rebalance_delay: Duration,
    last_yielded: Option<Vec<PartitionMemberInfo>>,
}

impl PartitionMembershipWatcher {
    async fn next(&mut self) -> Result<PartitionMembership, Error> {
        loop {
            // Resolves immediately if the directory has not been read in this session yet.
            self.children.changed().await;
            tokio::time::sleep(self.rebalance_delay).await;
            // After an expiry, read again without a second delay. This member's items have no holder meanwhile.
            while let Err(error) = self.children.refresh().await {
                let Error::SessionExpired = error else { return Err(error) };
                self.children.switch_session(next_session(&self.client)?);
                self.last_yielded = None;
            }
            // A non-ephemeral znode represents no process, so its items would never have a holder.
            let found = self.children.children().filter(|(_, _, stat)| stat.ephemeral_owner != 0);
            let members: Vec<_> = found.map(|(id, data, stat)| parse_member(id, data, stat.ephemeral_owner)).collect();
            if self.last_yielded.as_ref() != Some(&members) {
                self.last_yielded = Some(members.clone());
                return Ok(PartitionMembership { client: self.children.client().clone(), members });
            }
        }
    }
}

/// Parses a member's znode. Data that is not a valid weight, as in a manually created znode, means weight 1.
fn parse_member(id: &str, data: &Bytes, session: i64) -> PartitionMemberInfo {
    let weight = std::str::from_utf8(data).ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    PartitionMemberInfo { id: id.to_owned(), weight, session }
}
