//! A countdown latch: processes wait until a shared count reaches zero.
//!
//! ```
//! use menagerie_recipes::Latch;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let loaded = Latch::at("/loaded", 2);
//! loaded.count_down().await?; // the first shard is loaded
//! loaded.count_down().await?; // the second shard is loaded
//! loaded.wait().await?;
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** Each call to [`Latch::count_down`] decrements the count exactly once, even if its reply is lost.
//!   Waiters proceed when the count reaches zero, and it then stays at zero.
//! * **Failures.** A decrement persists if its process dies. Waiters keep waiting across disconnects and session
//!   expiry. To wait for live processes instead of completed work, use [`DoubleBarrier`](crate::DoubleBarrier) or
//!   [`Group`](crate::Group).
//! * **Fencing.** None: a latch has no owner.
//! * **Layout.** The persistent znode `<path>` stores the remaining count in decimal. Each decrement also creates a
//!   short-lived ephemeral child `_r_<uuid>`, which detects a repeated write. [`Latch::reset`] deletes the znode.
//!   Without the `DELETE` permission on `<path>`, that child stays until its session ends, and `reset` waits that long.
//! * **Cost.** Concurrent decrements through one client share one sync, one read and two writes. Decrements from
//!   different clients conflict and are retried, so `n` clients that count down together send up to `n`²/2 writes.
//! * **Testing.** Tested with lost replies and disconnects.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::path;
use tracing::{Instrument, debug_span};

use crate::common::error::Error;
use crate::common::paths::RECEIPT_PREFIX;
use crate::common::retry::{self, Backoff, if_exists, until_answered};
use crate::reliable_write::combined::{BatchingCasRegister, CasVersionCheckMode};
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::register::ZnodeCasRegister;
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;

/// A countdown latch that any process can decrement or wait for.
///
/// Uses the [ambient client](crate::ambient) unless another one is set with [`on`](Latch::on).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::Latch;
/// let latch = Latch::at("/migrated", 2).on(&client);
/// assert_eq!(latch.count_down().await?, 1);
/// assert!(latch.wait().timeout(Duration::from_millis(10)).await.is_err_and(|error| error.is_timeout()));
/// assert_eq!(latch.count_down().await?, 0);
/// latch.wait().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct Latch {
    client: Option<Client>,
    path: String,
    count: u32,
    parents: MissingParentPolicy,
}

impl Latch {
    /// Returns a handle for the latch at `path`. `count` is the initial count, used only if the latch does not exist
    /// yet.
    pub fn at(path: impl Into<String>, count: u32) -> Self {
        Latch { client: None, path: path.into(), count, parents: MissingParentPolicy::default() }
    }

    on_client!(client);

    /// Sets how missing parent znodes are created. Defaults to [`MissingParentPolicy::Container`].
    #[must_use]
    pub fn parents(mut self, parents: MissingParentPolicy) -> Self {
        self.parents = parents;
        self
    }

    /// Decrements the count, and returns the remaining count. Does nothing if the count is already zero.
    ///
    /// # Errors
    /// - [`Error::Indeterminate`] if the session ended before the reply arrived, and the decrement may have been
    ///   applied.
    /// - [`Error::Malformed`] if the znode's data is not a count.
    ///
    /// # Cancel safety
    /// If the future is dropped, the count may or may not have been decremented.
    pub async fn count_down(&self) -> Result<u32, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        let (parents, mode) = (self.parents, CasVersionCheckMode::SyncFirst);
        let register = BatchingCasRegister { client, path: self.path.clone(), without_receipts: false, parents, mode };
        let decrement = |data: &Bytes| Some(encode(parse(data)?.checked_sub(1)?));
        let before = register.update(format!("count down {}", self.path), encode(self.count), decrement).await?;
        Ok(self.decode(&before)?.saturating_sub(1))
    }

    /// Returns the remaining count, or this handle's initial count if the znode does not exist. The value may be stale
    /// if the connected server lags behind the leader.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the znode's data is not a count.
    pub async fn remaining(&self) -> Result<u32, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        let register = ZnodeCasRegister::new(&client, &self.path, true, self.parents);
        register.read().await?.map_or(Ok(self.count), |(data, _)| self.decode(&data))
    }

    /// Waits until the count reaches zero. Returns a builder: set any options, then await it.
    ///
    /// The wait begins with a sync, so it needs a server that is part of a quorum, even if the count is zero.
    ///
    /// If the latch does not exist, the wait creates it with this handle's initial count. That needs `CREATE`
    /// permission on the parent znode.
    pub fn wait(&self) -> LatchWaitBuilder {
        LatchWaitBuilder { latch: self.clone(), timeout: None }
    }

    /// Deletes the latch's znode, so that its next use starts from the initial count. Does nothing if it is missing.
    ///
    /// Call this after all waiters and decrements have returned. A waiter that has not returned yet waits for the new
    /// count, and a decrement that is still in progress can overwrite the new count with one based on the old count.
    ///
    /// It first waits until recent decrements have removed their `_r_<uuid>` children, which takes a session timeout if
    /// their process has died. Until then a plain delete fails with `NOTEMPTY`, and a recursive delete can make a
    /// decrement whose reply was lost count again.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects the deletion, for example because the znode has other children.
    ///
    /// # Cancel safety
    /// If the future is dropped, the latch may or may not have been reset.
    pub async fn reset(&self) -> Result<(), Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        let (mut backoff, mut first_czxid) = (Backoff::new(), None);
        loop {
            until_answered(|| client.sync(&self.path)).await?;
            let Some((children, stat)) = if_exists(|| client.get_children_with_stat(&self.path)).await? else {
                return Ok(());
            };
            // A new znode belongs to the next use of the latch, so a retry must not delete it.
            if *first_czxid.get_or_insert(stat.czxid) != stat.czxid {
                return Ok(());
            }
            match client.delete(&self.path, Version::Any).await {
                Err(error) if error.is_retryable() => backoff.pause().await,
                Err(error) if error.is_not_empty() && self.are_receipts(&client, &children).await => {
                    backoff.pause().await;
                }
                Err(error) if !error.is_no_node() => return Err(error.into()),
                _ => return Ok(()),
            }
        }
    }

    /// Returns whether all of `children` are receipts, which go away by themselves. Reads only the first one, to
    /// detect a receipt that an import has made persistent. Such a child becomes the first once the others are gone.
    async fn are_receipts(&self, client: &Client, children: &[String]) -> bool {
        let Some(first) = children.first() else { return true };
        children.iter().all(|child| child.starts_with(RECEIPT_PREFIX))
            && !matches!(client.exists(&path::join(&self.path, first)).await, Ok(Some(stat)) if stat.ephemeral_owner == 0)
    }

    async fn wait_for_zero(&self) -> Result<(), Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        // Sync first: a lagging server may still show the zero of a latch that has been deleted for reuse.
        until_answered(|| client.sync(&self.path)).await?;
        loop {
            match until_answered(|| client.get_data_and_watch(&self.path)).await {
                Ok((data, _, _)) if self.decode(&data)? == 0 => return Ok(()),
                Ok((_, _, watch)) => drop(watch.changed().await),
                // Create the latch so that there is a znode to watch.
                Err(error) if error.is_no_node() => {
                    ZnodeCasRegister::new(&client, &self.path, true, self.parents)
                        .create_if_missing(&encode(self.count))
                        .await?;
                }
                // A count of zero needs no watch.
                Err(error) if retry::is_watch_limit(&error) => {
                    let (data, _) = until_answered(|| client.get_data(&self.path)).await?;
                    return if self.decode(&data)? == 0 { Ok(()) } else { Err(error.into()) };
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn decode(&self, data: &Bytes) -> Result<u32, Error> {
        parse(data).ok_or_else(|| Error::malformed(&self.path, "expected a count in decimal digits"))
    }
}

fn parse(data: &[u8]) -> Option<u32> {
    std::str::from_utf8(data).ok()?.parse().ok()
}

fn encode(count: u32) -> Bytes {
    count.to_string().into()
}

/// A builder for waiting on a [`Latch`]. Await it to wait until the count reaches zero.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::Latch;
/// let result = Latch::at("/ready", 1).on(&client).wait().timeout(Duration::from_millis(10)).await;
/// assert!(result.is_err_and(|error| error.is_timeout()));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the wait does not start until this is awaited"]
pub struct LatchWaitBuilder {
    latch: Latch,
    timeout: Option<Duration>,
}

impl LatchWaitBuilder {
    on_client!(latch.client);

    /// Fails with [`Error::Timeout`] if the count has not reached zero within `timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for LatchWaitBuilder {
    type Output = Result<(), Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits until the count reaches zero.
    ///
    /// # Errors
    /// - [`Error::Timeout`] if the timeout elapses.
    /// - [`Error::Client`] if the server rejects a request, such as the creation of a missing latch.
    /// - [`Error::Malformed`] if the znode's data is not a count.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let LatchWaitBuilder { latch, timeout } = self;
        let span = debug_span!("latch.wait", path = latch.path);
        let wait_timeout = RecipeWaitContext::new("latch", latch.client.as_ref(), &latch.path, timeout);
        Box::pin(async move { wait_timeout.apply(latch.wait_for_zero()).await }.instrument(span))
    }
}
