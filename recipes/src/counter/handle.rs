//! [`Counter`] and its operations.

use bytes::Bytes;
use menagerie_core::client::Client;

use super::CounterByteLayout;
use super::layout::overflow_error;
use crate::common::error::Error;
use crate::reliable_write::combined::{BatchingCasRegister, CasVersionCheckMode};
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::register::ZnodeCasRegister;
use crate::session::ambient::{self, on_client};

/// A distributed integer, stored in one znode, that any number of processes can update.
///
/// A counter whose znode does not exist has the value 0. The first update creates the znode.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](Counter::on) sets another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::Counter;
/// let jobs = Counter::at("/jobs/done");
/// jobs.add(5).await?;
/// assert!(jobs.compare_and_set(4, 0).await?.is_none());
/// assert_eq!(jobs.set(0).await?.pre, 5);
/// assert_eq!(jobs.get().await?, 0);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct Counter {
    client: Option<Client>,
    path: String,
    layout: CounterByteLayout,
    without_receipts: bool,
    parents: MissingParentPolicy,
}

/// The values of a counter before and after a successful update.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::counter::{CounterUpdate, Counter};
/// assert_eq!(Counter::at("/count").on(&client).add(2).await?, CounterUpdate { pre: 0, post: 2 });
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CounterUpdate {
    /// The value immediately before the update.
    pub pre: i64,
    /// The value immediately after the update.
    pub post: i64,
}

impl Counter {
    /// Creates a handle for the counter at `path`.
    pub fn at(path: impl Into<String>) -> Self {
        Counter {
            client: None,
            path: path.into(),
            layout: CounterByteLayout::default(),
            without_receipts: false,
            parents: MissingParentPolicy::default(),
        }
    }

    on_client!(client);

    /// Sets the encoding of the value. The default is [`CounterByteLayout::Long`].
    #[must_use]
    pub fn layout(mut self, layout: CounterByteLayout) -> Self {
        self.layout = layout;
        self
    }

    /// Writes only the counter's znode, as Apache Curator does, and no receipt znodes.
    ///
    /// This saves one write per update and does not need permission to create children. However, an update whose reply
    /// is lost may fail with [`Error::Indeterminate`]: two clients that add the same amount to the same value write
    /// identical bytes, so the data does not show which client succeeded.
    #[must_use]
    pub fn without_receipts(mut self) -> Self {
        self.without_receipts = true;
        self
    }

    /// Sets how missing parent znodes are handled. The default is [`MissingParentPolicy::Container`].
    #[must_use]
    pub fn parents(mut self, parents: MissingParentPolicy) -> Self {
        self.parents = parents;
        self
    }

    /// Returns the value as seen by the connected server, or 0 if the znode does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Malformed`] if the znode's data does not match the counter's layout.
    pub async fn get(&self) -> Result<i64, Error> {
        let client = self.client().await?;
        match ZnodeCasRegister::new(&client, &self.path, true, self.parents).read().await? {
            Some((data, _)) => self.layout.decode(&self.path, &data),
            None => Ok(0),
        }
    }

    /// Adds `amount`, which may be negative, to the counter.
    ///
    /// # Errors
    /// - [`Error::Indeterminate`] if it is unknown whether the addition was applied. See the [module
    ///   documentation](super).
    /// - [`Error::Invalid`] if the value would overflow. The counter is unchanged.
    /// - `Error::Malformed` if the znode's data does not match the counter's layout.
    ///
    /// # Cancel safety
    /// If the future is dropped, the addition may or may not be applied.
    pub async fn add(&self, amount: i64) -> Result<CounterUpdate, Error> {
        let description = format!("adding {amount} to {}", self.path);
        self.update(description, move |pre| pre.checked_add(amount)).await?.ok_or_else(|| overflow_error(&self.path))
    }

    /// Sets the counter to `number`, regardless of its current value.
    ///
    /// # Errors
    /// Same as [`Counter::add`].
    pub async fn set(&self, number: i64) -> Result<CounterUpdate, Error> {
        let description = format!("setting {} to {number}", self.path);
        self.update(description, move |_| Some(number)).await?.ok_or_else(|| overflow_error(&self.path))
    }

    /// Sets the counter to `number` if its current value is `expected`.
    ///
    /// Returns `None` if the counter has a different value.
    ///
    /// # Errors
    /// Same as [`Counter::add`].
    pub async fn compare_and_set(&self, expected: i64, number: i64) -> Result<Option<CounterUpdate>, Error> {
        let description = format!("changing {} from {expected} to {number}", self.path);
        self.update(description, move |pre| (pre == expected).then_some(number)).await
    }

    /// Atomically replaces the value with the result of `next`. If `next` returns `None`, leaves the value unchanged
    /// and returns `None`.
    async fn update(
        &self,
        description: String,
        next: impl Fn(i64) -> Option<i64> + Copy + Send + Sync + 'static,
    ) -> Result<Option<CounterUpdate>, Error> {
        let client = self.client().await?;
        let Counter { layout, without_receipts, parents, .. } = *self;
        let mode = CasVersionCheckMode::Versioned;
        let register = BatchingCasRegister { client, path: self.path.clone(), without_receipts, parents, mode };
        // A decode or overflow error only skips the write here. The last two lines repeat the computation and report
        // the error with the path.
        let apply = move |data: &Bytes| layout.encode("", next(layout.decode("", data).ok()?)?).ok();
        let before = register.update(description, layout.encode(&self.path, 0)?, apply).await?;
        let pre = layout.decode(&self.path, &before)?;
        next(pre).map(|post| layout.encode(&self.path, post).map(|_| CounterUpdate { pre, post })).transpose()
    }

    pub(super) async fn client(&self) -> Result<Client, Error> {
        ambient::select(self.client.clone(), &self.path).await
    }
}
