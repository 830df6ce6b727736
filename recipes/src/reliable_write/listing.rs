//! Coalesces concurrent child listings of the same znode into one `sync` and one `getChildren`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use menagerie_core::client::{Client, Error, SessionState, WeakClient};
use menagerie_core::nonpoison::Mutex;

use super::protected::call_weak;

/// A sorted list of child names.
type SortedChildNames = Arc<Vec<String>>;

/// The child listings in progress, keyed by the parent's full path, including the chroot.
#[derive(Debug, Default)]
pub(crate) struct CoalescedChildListings(Mutex<BTreeMap<String, Arc<CoalescedChildListing>>>);

/// The listing of one znode's children that concurrent callers share, so that they need only one `sync` and one
/// `getChildren`.
#[derive(Debug, Default)]
struct CoalescedChildListing {
    /// The number of callers so far. Each caller takes the next value as its sequence number.
    callers: AtomicU64,
    /// The latest listing, paired with the sequence number of the last caller that may reuse it. Later callers must
    /// list again.
    last: tokio::sync::Mutex<(u64, SortedChildNames)>,
}

impl CoalescedChildListings {
    /// Finds a child of `directory` whose name starts with `prefix`. Always finds one that existed at the time of the
    /// call and has not been deleted since.
    pub(crate) async fn find(
        &self,
        client: &WeakClient,
        directory: &str,
        prefix: &str,
    ) -> Result<Option<String>, Error> {
        let Some(key) = client.upgrade().map(|client| client.complete_path(directory)) else { return Ok(None) };
        let listing = Arc::clone(self.directories().entry(key.clone()).or_default());
        let names = listing.names(client, directory).await;
        let mut directories = self.directories();
        // Only this caller and the map still refer to the listing, so evict it.
        if Arc::strong_count(&listing) == 2 {
            directories.remove(&key);
        }
        drop(directories);
        let names = names?;
        let at = names.partition_point(|name| name.as_str() < prefix);
        Ok(names.get(at).filter(|name| name.starts_with(prefix)).cloned())
    }

    fn directories(&self) -> MutexGuard<'_, BTreeMap<String, Arc<CoalescedChildListing>>> {
        self.0.lock()
    }
}

impl CoalescedChildListing {
    async fn names(&self, client: &WeakClient, directory: &str) -> Result<SortedChildNames, Error> {
        let caller_number = self.callers.fetch_add(1, Ordering::Relaxed) + 1;
        let mut last = self.last.lock().await;
        if last.0 >= caller_number {
            return Ok(Arc::clone(&last.1));
        }
        // Wait for the connection first. All callers that lost a reply in the same disconnect arrive before then, and
        // share one listing.
        let Some(mut states) = client.upgrade().map(|client| client.states()) else {
            return Ok(SortedChildNames::default());
        };
        states.wait_for(SessionState::is_connected).await;
        // A lagging server is only known to be current as of the `sync`. Callers that arrive after it is sent may need
        // a newer name, so they must list again.
        let callers = self.callers.load(Ordering::Relaxed);
        let Some(synced) = call_weak(client, |client| client.sync(directory)).await else {
            return Ok(SortedChildNames::default());
        };
        synced?;
        let mut names = match call_weak(client, |client: &Client| client.get_children(directory)).await {
            Some(Err(error)) if !error.is_no_node() => return Err(error),
            Some(Ok(names)) => names,
            _ => Vec::new(),
        };
        names.sort_unstable();
        *last = (callers, Arc::new(names));
        Ok(Arc::clone(&last.1))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::poll;
    use menagerie_core::embedded::Ensemble;
    use menagerie_core::wire::CreateMode;

    use super::*;

    /// Regression test: on a lagging server, a listing that was already in progress missed a znode whose create reply
    /// had been lost. The znode was not cleaned up, and blocked the queue until its session ended.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn caller_arriving_after_the_sync_gets_a_new_listing() -> Result<(), Box<dyn std::error::Error>> {
        let ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).limits(150);
        let ensemble = ensemble.max_session_timeout(Duration::from_mins(1)).start().await?;
        let leader = ensemble.leader().await;
        let follower = ensemble.ids().into_iter().find(|id| *id != leader).ok_or("no follower")?;
        let [address, other] = [follower, leader].map(|member| ensemble.address(member));
        let client = Client::connect(address.ok_or("no address")?.to_string()).await?;
        let other = Client::connect(other.ok_or("no address")?.to_string()).await?;
        other.create("/queue", "", CreateMode::Persistent).await?;
        let (listings, weak) = (CoalescedChildListings::default(), client.downgrade());

        // Delay the `sync`, because the client's thread could otherwise finish the whole listing during one poll.
        ensemble.mute(leader, follower);
        let mut first = pin!(listings.find(&weak, "/queue", "a-"));
        assert!(poll!(&mut first).is_pending());
        ensemble.heal();
        // Replies arrive in order, so the `sync` has completed once this returns.
        client.exists("/").await?;
        ensemble.mute(leader, follower);
        other.create("/queue/b-1", "", CreateMode::Persistent).await?;
        let mut second = pin!(listings.find(&weak, "/queue", "b-"));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(first.await?, None);
        assert!(poll!(&mut second).is_pending(), "the second caller must wait for its own sync");
        ensemble.heal();
        assert_eq!(second.await?.as_deref(), Some("b-1"));
        Ok(())
    }
}
