//! The guard that holds semaphore permits.

use std::ops::Deref;

use futures_util::future::select_all;
use menagerie_core::client::Client;

use crate::common::error::{Error, LossReason};
use crate::guard::fence::Fenced;
use crate::guard::held::{Held, HoldOptions};
use crate::guard::monitor::{NodeLossFuture, OwnedNode};
use crate::reliable_write::cleanup::{Cleanup, Removal};

/// A guard that holds one or more permits of a [`Semaphore`](super::Semaphore).
///
/// Dropping the guard releases the permits in the background. Use [`Permit::release`] to wait for the result.
///
/// The guard dereferences to [`Held`], which provides [`lost`](Held::lost), [`is_valid`](Held::is_valid) and
/// [`run`](Held::run). If any of its permits is lost, the whole guard counts as lost.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::semaphore::{Permits, Semaphore};
/// let permit = Semaphore::at("/pool", Permits::Fixed(2)).on(&client).acquire_many(2).await?;
/// assert!(permit.is_valid() && permit.count() == 2);
/// permit.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the permit releases it"]
pub struct Permit {
    /// The hold, identified by the first lease znode. It is lost when any of the leases is.
    held: Held,
    /// The cleanups for all lease znodes except the first.
    cleanups: Vec<Cleanup>,
}

impl Permit {
    /// Creates the guard from three parallel vectors with one element per permit. Returns `None` if they are empty.
    pub(super) fn new(
        client: Client,
        nodes: Vec<OwnedNode>,
        node_losses: Vec<NodeLossFuture>,
        cleanups: Vec<Cleanup>,
        hold_options: HoldOptions,
    ) -> Option<Self> {
        let (mut nodes, mut cleanups) = (nodes.into_iter(), cleanups.into_iter());
        let (first, cleanup) = (nodes.next()?, cleanups.next()?);
        let node_loss = Box::pin(async move { select_all(node_losses).await.0 });
        let others = nodes.map(|node| node.path).collect();
        let held = Held::with_others(client, (first, others), node_loss, cleanup, hold_options);
        Some(Permit { held, cleanups: cleanups.collect() })
    }

    /// Returns the number of permits that this guard holds.
    pub fn count(&self) -> usize {
        1 + self.cleanups.len()
    }

    /// Releases the permits, and waits until other processes can acquire them.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if any of the permits was no longer held.
    /// - [`Error::Client`] if the server rejects a delete. That znode then remains until the session ends.
    ///
    /// # Cancel safety
    /// The release starts when this method is called. Dropping the future does not cancel it.
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let Permit { held, cleanups, .. } = self;
        let path = held.path().to_owned();
        let first = held.release();
        let others: Vec<_> = cleanups.into_iter().map(Cleanup::finish_or_expire).collect();
        async move {
            let mut outcome = first.await;
            for other in others {
                let removed = match other.await {
                    Ok(Removal::Removed) => Ok(()),
                    Ok(Removal::Missing) => Err(Error::lost(&path, LossReason::NodeDeleted)),
                    Ok(Removal::Unconfirmed) => Err(Error::lost(&path, LossReason::DeadlinePassed)),
                    Err(error) => Err(error.into()),
                };
                outcome = outcome.and(removed);
            }
            outcome
        }
    }

    /// Starts a multi that is applied only if all permits are still held.
    pub fn fenced(&self) -> Fenced {
        self.held.fenced()
    }
}

impl Deref for Permit {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.held
    }
}
