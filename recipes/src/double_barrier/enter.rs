//! The [`DoubleBarrier`] entry point, and the algorithm for entering.

use std::pin::Pin;
use std::time::Duration;

use futures_util::future::select_all;
use menagerie_core::client::{Client, OneshotWatch};
use menagerie_core::wire::{CreateMode, Stat, Zxid, path};
use tracing::{Instrument, debug, debug_span};

use super::DoubleBarrierGuard;
use super::abandoned::{AbandonBarrierEntryOnDrop, delete_abandoned};
use super::state::{DoubleBarrierSnapshot, created_before, member_stats, ready_path};
use crate::common::error::{Error, GuardLossReason};
use crate::common::random;
use crate::common::retry::{await_or_retry, if_exists, optional, until_answered, until_writable};
use crate::guard::held::{GuardLifetimeOptions, HeldResource};
use crate::guard::monitor::{CreatedZnodeId, NodeLossFuture, watch_node};
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::parents::{self, MissingParentPolicy, parents_and_timeout};
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;

/// The maximum number of members. The multi that opens the barrier checks every member's znode, and must fit within the
/// default `jute.maxbuffer`.
const MAX_MEMBERS: usize = 5_000;

/// The encoded size of a `check` operation in a multi, without its path.
const CHECK_OVERHEAD_BYTES: usize = 17;

/// A barrier that makes a group of processes start and finish a step together. See [the module](crate::double_barrier)
/// for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another client, add `.on(&client)`, as in
/// `DoubleBarrier::enter("/step-1", 2).on(&client)`. `DoubleBarrier::at("/step-1").on(&client)` returns a reusable
/// handle.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// # let arrived = std::cell::Cell::new(0);
/// use menagerie_recipes::DoubleBarrier;
/// let participant = async || {
///     arrived.set(arrived.get() + 1); // both participants increment this
///     let guard = DoubleBarrier::enter("/step-1", 2).await?;
///     assert_eq!(arrived.get(), 2, "both have arrived before either starts");
///     guard.leave().await
/// };
/// tokio::try_join!(participant(), participant())?;
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct DoubleBarrier(());

impl DoubleBarrier {
    /// Enters the barrier at `path` once at least `n` members, including this one, have arrived.
    ///
    /// Returns a builder: set any options, then await it to get the guard.
    pub fn enter(path: impl Into<String>, n: usize) -> DoubleBarrierBuilder {
        DoubleBarrier::at(path).enter(n)
    }

    /// Returns a reusable handle for the double barrier at `path`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use std::time::Duration;
    /// use menagerie_recipes::DoubleBarrier;
    /// let barrier = DoubleBarrier::at("/step-1").on(&client);
    /// let result = barrier.enter(2).timeout(Duration::from_millis(10)).await;
    /// assert!(result.is_err_and(|error| error.is_timeout()));
    /// # Ok(()) });
    /// ```
    pub fn at(path: impl Into<String>) -> DoubleBarrierHandle {
        DoubleBarrierHandle { client: None, path: path.into() }
    }
}

/// A reusable handle for the [`DoubleBarrier`] at one path. Created by [`DoubleBarrier::at`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::DoubleBarrier;
/// let barrier = DoubleBarrier::at("/step-1").on(&client);
/// let (first, second) = tokio::try_join!(barrier.enter(2), barrier.enter(2))?;
/// let result = barrier.enter(2).timeout(Duration::from_millis(10)).await;
/// assert!(result.is_err(), "a late arrival waits for the next generation");
/// tokio::try_join!(first.leave(), second.leave())?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct DoubleBarrierHandle {
    client: Option<Client>,
    path: String,
}

impl DoubleBarrierHandle {
    on_client!(client);

    /// Enters the barrier once at least `n` members, including this one, have arrived.
    ///
    /// Returns a builder: set any options, then await it to get the guard.
    pub fn enter(&self, n: usize) -> DoubleBarrierBuilder {
        let DoubleBarrierHandle { client, path } = self.clone();
        DoubleBarrierBuilder { client, path, size: n, parents: MissingParentPolicy::default(), timeout: None }
    }
}

/// A builder for entering a double barrier. Await it to wait for the other members.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{DoubleBarrier, MissingParentPolicy};
/// let enter = DoubleBarrier::enter("/step-1", 1).on(&client).parents(MissingParentPolicy::Require);
/// assert!(enter.clone().await.is_err(), "/step-1 does not exist yet");
/// client.create("/step-1", "", CreateMode::Persistent).await?;
/// let guard = enter.await?;
/// guard.leave().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the barrier is not entered until this is awaited"]
pub struct DoubleBarrierBuilder {
    client: Option<Client>,
    path: String,
    size: usize,
    parents: MissingParentPolicy,
    timeout: Option<Duration>,
}

/// A member that has created its znode and is waiting for the barrier to open.
struct WaitingBarrierMember {
    client: Client,
    directory: String,
    size: usize,
    node: CreatedZnodeId,
    node_loss: NodeLossFuture,
}

impl DoubleBarrierBuilder {
    on_client!(client);

    parents_and_timeout!();

    async fn enter(self) -> Result<DoubleBarrierGuard, Error> {
        if !(1..=MAX_MEMBERS).contains(&self.size) {
            return Err(Error::Invalid(format!(
                "{}: a double barrier needs 1 to {MAX_MEMBERS} members, got {}",
                self.path, self.size
            )));
        }
        let client = ambient::resolve(self.client, &self.path).await?;
        let DoubleBarrierBuilder { path: directory, size, parents, .. } = self;
        let name = random::guid().to_string();
        let member_path = path::join(&directory, &name);
        check_opening_size(&client, &directory, &member_path, size)?;
        until_writable(&client).await;
        delete_abandoned(&client, &directory).await?;
        // `ready` is persistent, so the last member to leave must delete it too.
        let target = ZnodeCleanupTarget::WithLastSibling { path: member_path.clone(), sibling: ready_path(&directory) };
        let cleanup = ZnodeCleanupGuard::arm_for(&client, CreateMode::Persistent, target);
        let attempt = AbandonBarrierEntryOnDrop::start(&client, &directory, name, &cleanup);
        let node = join(&client, &directory, member_path, parents).await?;
        let node_loss = watch_node(&client, &node);
        let mut waiting = WaitingBarrierMember { client, directory, size, node, node_loss };
        let opened = waiting.wait().await?;
        attempt.mark_admitted();
        let WaitingBarrierMember { client, directory, node, node_loss, .. } = waiting;
        // A disconnected member counts as inside until its session expires.
        let hold_options = GuardLifetimeOptions::until_expiry("double_barrier");
        let held = HeldResource::new(client, node, node_loss, cleanup, hold_options);
        Ok(DoubleBarrierGuard::new(held, directory, opened))
    }
}

/// Fails if the multi that opens the barrier would exceed the client's request size limit. Otherwise only the last
/// member to arrive would get an error, and the others would wait forever.
fn check_opening_size(client: &Client, directory: &str, member_path: &str, size: usize) -> Result<(), Error> {
    // Measure the create of `ready`, padded by the size of the other operations. Two extra checks cover the writes to
    // the barrier znode and the framing.
    let padding = (size + 2) * (CHECK_OVERHEAD_BYTES + client.complete_path(member_path).len());
    let ready = ready_path(directory);
    let fits =
        |bytes: usize| client.validate_create(&ready, vec![0_u8; bytes].into(), CreateMode::Persistent.into()).is_ok();
    // If even the empty create is refused, the path is invalid, which `join` reports.
    if fits(0) && !fits(padding) {
        return Err(Error::Invalid(format!(
            "{directory}: {size} members exceed the request size limit; use a shorter path or fewer members"
        )));
    }
    Ok(())
}

/// Creates the member's ephemeral znode. The name is unique, so an existing znode must come from an earlier attempt
/// whose reply was lost.
async fn join(
    client: &Client,
    directory: &str,
    member_path: String,
    parents: MissingParentPolicy,
) -> Result<CreatedZnodeId, Error> {
    loop {
        let error = match client.create(&member_path, "", CreateMode::Ephemeral).await {
            Ok(created) => return Ok(CreatedZnodeId { path: member_path, czxid: created.stat.czxid }),
            Err(error) => error,
        };
        if !error.may_have_applied() && !error.is_node_exists() {
            parents::prepare_create_retry(client, directory, parents, error).await?;
            continue;
        }
        until_answered(|| client.sync(&member_path)).await?;
        if let Some(stat) = until_answered(|| client.exists(&member_path)).await? {
            return Ok(CreatedZnodeId { path: member_path, czxid: stat.czxid });
        }
    }
}

impl WaitingBarrierMember {
    /// Waits until this member is admitted. Returns the zxid at which the barrier opened.
    async fn wait(&mut self) -> Result<Zxid, Error> {
        let ready = ready_path(&self.directory);
        loop {
            let deleted_error = || Error::lost(&self.node.path, GuardLossReason::NodeDeleted);
            let (stat, watches) = self.watch(&ready).await?.ok_or_else(deleted_error)?;
            let state = DoubleBarrierSnapshot::read(&self.client, &self.directory).await?.ok_or_else(deleted_error)?;
            // `admitted_at` compares only zxids, so it would accept an opening that did not count a deleted member.
            if !state.members.iter().any(|name| name == path::name(&self.node.path)) {
                return Err(deleted_error());
            }
            if let Some(opened) = self.admitted_at(&state, stat.as_ref()) {
                return Ok(opened);
            }
            if let Some(stat) = stat {
                self.wait_for_previous_generation(&state, stat.czxid, watches).await?;
            } else if state.members.len() >= self.size {
                self.open_if_vacant(&state, watches).await?;
            } else {
                debug!(path = self.node.path, arrived = state.members.len(), size = self.size, "waiting for members");
                self.wait_for(watches).await?;
            }
        }
    }

    /// Returns the `Stat` of `ready`, if it exists, and watches on `ready` and on the barrier znode. Returns `None` if
    /// the barrier znode is missing.
    ///
    /// A watch on `ready` alone would not fire if `ready` were created and deleted during a disconnect. The data watch
    /// on the barrier znode does, because every opening writes that data.
    async fn watch(&self, ready: &str) -> Result<Option<(Option<Stat>, Vec<OneshotWatch>)>, Error> {
        let directory_watch = self.client.get_data_and_watch(&self.directory);
        let ready_watch = self.client.exists_and_watch(ready);
        let directory = await_or_retry(directory_watch, || self.client.get_data_and_watch(&self.directory)).await;
        let Some((_, _, directory_watch)) = optional(directory)? else { return Ok(None) };
        let (stat, ready_watch) = await_or_retry(ready_watch, || self.client.exists_and_watch(ready)).await?;
        Ok(Some((stat, vec![directory_watch, ready_watch])))
    }

    /// Returns the zxid of the opening that admitted this member, if any. Works even if `ready` has been deleted since.
    fn admitted_at(&self, state: &DoubleBarrierSnapshot, ready: Option<&Stat>) -> Option<Zxid> {
        let openings = [state.opened, ready.map(|ready| ready.czxid)];
        openings.into_iter().flatten().find(|opened| *opened > self.node.czxid)
    }

    /// Tries to open the barrier, or waits for a member of an earlier generation to leave. Such members do not count
    /// towards `size`.
    ///
    /// A missing `ready` does not prove that the earlier generation has left. The version of the barrier znode restarts
    /// when that znode is recreated, so a delayed delete of `ready` can pass its version check in a later generation.
    async fn open_if_vacant(&mut self, state: &DoubleBarrierSnapshot, watches: Vec<OneshotWatch>) -> Result<(), Error> {
        let members = member_stats(&self.client, &self.directory, &state.members).await?;
        let (inside, waiting): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|(_, stat)| state.opened.is_some_and(|opened| stat.czxid < opened));
        // Wait only for earlier members from this crate, whose znodes are empty. A znode with data belongs to Curator
        // or Kazoo, whose protocol for leaving differs, so entering must not depend on the removal of that znode.
        if let Some((one, _)) = inside.iter().find(|(_, stat)| stat.data_length == 0) {
            return self.wait_for_member(one, watches).await;
        }
        let waiting: Vec<_> = waiting.into_iter().map(|(name, _)| name).collect();
        match waiting.get(..self.size) {
            Some(required) => state.open(&self.client, &self.directory, required).await,
            None => self.wait_for(watches).await,
        }
    }

    /// Handles an earlier generation that still occupies the barrier: waits for one of its members to leave, or deletes
    /// `ready` if none remain.
    async fn wait_for_previous_generation(
        &mut self,
        state: &DoubleBarrierSnapshot,
        opened: Zxid,
        watches: Vec<OneshotWatch>,
    ) -> Result<(), Error> {
        let inside = created_before(&self.client, &self.directory, &state.members, opened).await?;
        let Some(one) = inside.first() else { return state.close(&self.client, &self.directory).await };
        self.wait_for_member(one, watches).await
    }

    /// Waits until the member `name` leaves, or one of `watches` fires.
    async fn wait_for_member(&mut self, name: &str, mut watches: Vec<OneshotWatch>) -> Result<(), Error> {
        let path = path::join(&self.directory, name);
        let Some((_, _, watch)) = if_exists(|| self.client.get_data_and_watch(&path)).await? else { return Ok(()) };
        watches.push(watch);
        self.wait_for(watches).await
    }

    async fn wait_for(&mut self, watches: Vec<OneshotWatch>) -> Result<(), Error> {
        let changed = select_all(watches.into_iter().map(|watch| Box::pin(watch.changed())));
        tokio::select! {
            biased;
            loss = &mut self.node_loss => Err(Error::lost(&self.node.path, loss)),
            _ = changed => Ok(()),
        }
    }
}

impl IntoFuture for DoubleBarrierBuilder {
    type Output = Result<DoubleBarrierGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits until enough members have arrived.
    ///
    /// # Errors
    /// - [`Error::Timeout`] if the timeout elapses.
    /// - [`Error::SessionExpired`] or [`Error::Lost`] as soon as this member's znode is known to be gone. The wait
    ///   does not continue in a new session, because the barrier may have opened with this member in it.
    /// - [`Error::Client`] if the server rejects a request.
    /// - [`Error::Invalid`] if `n` is 0 or greater than 5,000, or if the paths of `n` members do not fit in one
    ///   request. By default, 5,000 members allow a barrier path of about 150 bytes, including the chroot.
    ///
    /// # Cancel safety
    /// Dropping the future deletes this member's znode, so that it no longer counts towards `n`.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("double_barrier.enter", path = self.path, size = self.size);
        let wait_timeout = RecipeWaitContext::new("double barrier", self.client.as_ref(), &self.path, self.timeout);
        Box::pin(async move { wait_timeout.apply(self.enter()).await }.instrument(span))
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::client::Version;
    use menagerie_core::embedded::Server;
    use tokio::time::timeout;

    use super::*;

    /// Regression test: the barrier znode was recreated and reached the same version, so a delayed `close` deleted the
    /// `ready` znode of a later generation. Another generation then entered while that one was still inside.
    #[tokio::test]
    async fn delayed_close_does_not_let_generations_overlap() -> Result<(), Box<dyn std::error::Error>> {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        let barrier = DoubleBarrier::at("/b").on(&client);
        let enter = || barrier.enter(1).parents(MissingParentPolicy::Persistent).into_future();
        let first = enter().await?;
        let stale = DoubleBarrierSnapshot::read(&client, "/b").await?.ok_or("no directory")?;
        first.leave().await?;
        // Delete the empty directory, as the server does with a container.
        client.delete("/b", Version::Any).await?;
        let second = enter().await?;
        stale.close(&client, "/b").await?;
        let mut third = enter();
        assert!(timeout(Duration::from_secs(1), &mut third).await.is_err(), "the second generation is still inside");
        second.leave().await?;
        timeout(Duration::from_mins(1), third).await??.leave().await?;
        Ok(())
    }

    /// A Kazoo member's znode can outlive `ready`. The next generation must open without waiting for that member.
    #[tokio::test]
    async fn next_generation_does_not_wait_for_a_leaving_kazoo_member() -> Result<(), Box<dyn std::error::Error>> {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        client.create("/b", "", CreateMode::Persistent).await?;
        client.create("/b/0", "host-1", CreateMode::Ephemeral).await?;
        let barrier = DoubleBarrier::at("/b").on(&client);
        let enter = || timeout(Duration::from_mins(1), barrier.enter(2).into_future());
        let first = enter().await??;
        client.delete("/b/ready", Version::Any).await?;
        drop(first);
        let (second, third) = tokio::join!(enter(), enter());
        let (second, third) = (second??, third??);
        client.delete("/b/0", Version::Any).await?;
        tokio::try_join!(second.leave(), third.leave())?;
        Ok(())
    }
}
