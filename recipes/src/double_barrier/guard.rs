//! The guard of a member inside a double barrier, and the algorithm for leaving.

use std::ops::Deref;

use menagerie_core::client::Client;
use menagerie_core::wire::{Zxid, path};
use tracing::{Instrument, debug, debug_span};

use super::state::{DoubleBarrierSnapshot, created_before};
use crate::common::error::Error;
use crate::common::retry::{if_exists, until_answered};
use crate::guard::held::HeldResource;
use crate::session::outage::ShutdownOutageTimeout;

/// A guard that represents a member inside a double barrier.
///
/// Dropping the guard leaves the barrier in the background, without waiting for the other members. The last member to
/// leave also deletes the `ready` znode.
///
/// The guard dereferences to [`HeldResource`]. Its [`lost`](HeldResource::lost) future resolves when the other members
/// may consider this one to have left. A disconnect alone does not trigger it.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{DoubleBarrier, Error};
/// let guard = DoubleBarrier::enter("/step-1", 1).on(&client).await?;
/// // The work is cancelled if the other members stop waiting for this one.
/// let sum = guard.run(async { Ok::<_, Error>(1 + 1) }).await?;
/// guard.leave().await?;
/// # assert_eq!(sum, 2);
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard leaves the barrier"]
pub struct DoubleBarrierGuard {
    held: HeldResource,
    directory: String,
    /// The zxid at which the barrier opened. Members created before it belong to this generation.
    opened: Zxid,
}

impl DoubleBarrierGuard {
    pub(super) fn new(held: HeldResource, directory: String, opened: Zxid) -> Self {
        DoubleBarrierGuard { held, directory, opened }
    }

    /// Leaves the barrier, and waits until all members of the same generation have left.
    ///
    /// # Errors
    /// - [`Error::SessionExpired`] if the session has expired. The member then counts as having left.
    /// - [`Error::Timeout`] if no server has responded for a session timeout.
    /// - [`Error::Client`] if the server rejects a request.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the barrier without waiting for the other members.
    pub async fn leave(self) -> Result<(), Error> {
        let DoubleBarrierGuard { held, directory, opened } = self;
        let (client, path) = (held.client().clone(), held.path().to_owned());
        let span = debug_span!("double_barrier.leave", path);
        let outage_limit = ShutdownOutageTimeout::new(&client);
        let member =
            LeavingBarrierMember { client, directory, path: path.clone(), opened, held: Some(held), others: None };
        outage_limit.apply(&path, member.wait_for_all()).instrument(span).await
    }
}

impl Deref for DoubleBarrierGuard {
    type Target = HeldResource;

    fn deref(&self) -> &HeldResource {
        &self.held
    }
}

/// A member that is leaving the barrier and waiting for the rest of its generation.
struct LeavingBarrierMember {
    client: Client,
    directory: String,
    path: String,
    opened: Zxid,
    /// The hold on this member's znode, or `None` once that znode has been released.
    held: Option<HeldResource>,
    /// The other members of this generation that may still be inside, or `None` before the first listing. The set only
    /// shrinks.
    others: Option<Vec<String>>,
}

impl LeavingBarrierMember {
    /// Waits until the whole generation has left.
    ///
    /// The member with the lowest name deletes its znode last, and meanwhile watches the member with the highest name.
    /// All others delete theirs immediately and watch the lowest. Each deletion therefore wakes at most one member,
    /// until that of the lowest wakes all.
    async fn wait_for_all(mut self) -> Result<(), Error> {
        loop {
            let others = self.others().await?;
            let (Some(first), Some(last)) = (others.first(), others.last()) else {
                self.release_node().await?;
                return self.close().await;
            };
            let is_first = self.held.is_some() && path::name(&self.path) < first.as_str();
            let awaited = path::join(&self.directory, if is_first { last } else { first });
            if !is_first {
                self.release_node().await?;
            }
            debug!(path = self.path, awaited, "waiting for other members to leave");
            if let Some((_, _, watch)) = if_exists(|| self.client.get_data_and_watch(&awaited)).await? {
                watch.changed().await;
            }
        }
    }

    /// Returns the sorted names of the other members of this generation that are still inside.
    async fn others(&mut self) -> Result<Vec<String>, Error> {
        let Some(state) = DoubleBarrierSnapshot::read(&self.client, &self.directory).await? else {
            return Ok(Vec::new());
        };
        let others = if let Some(known) = &self.others {
            known.iter().filter(|name| state.members.binary_search(name).is_ok()).cloned().collect()
        } else {
            let mut others = created_before(&self.client, &self.directory, &state.members, self.opened).await?;
            others.retain(|name| name != path::name(&self.path));
            others
        };
        self.others = Some(others.clone());
        Ok(others)
    }

    /// Deletes this member's znode, if it still exists.
    async fn release_node(&mut self) -> Result<(), Error> {
        let Some(held) = self.held.take() else { return Ok(()) };
        match held.release().await {
            Err(Error::Lost { .. }) => Ok(()),
            released => released,
        }
    }

    /// Deletes `ready` after the generation has left, so that the next one can enter. Other members may do the same
    /// concurrently.
    async fn close(&self) -> Result<(), Error> {
        let ready = super::state::ready_path(&self.directory);
        loop {
            let Some(state) = DoubleBarrierSnapshot::read(&self.client, &self.directory).await? else { return Ok(()) };
            if state.opened.is_some_and(|opened| opened > self.opened) {
                // The barrier has opened again, so `ready` belongs to a later generation.
                return Ok(());
            }
            match until_answered(|| self.client.exists(&ready)).await? {
                Some(stat) if stat.czxid <= self.opened => state.close(&self.client, &self.directory).await?,
                _ => return Ok(()),
            }
        }
    }
}
