//! The builder for acquiring permits. A contender first joins a wait queue, and takes its permits at the head of that
//! queue.

use std::pin::Pin;

use menagerie_core::client::Client;
use menagerie_core::wire::path;
use tracing::field::Empty;
use tracing::{Instrument, debug_span};

use super::grant::{LOCKS, SemaphoreAcquireParams};
use super::{SemaphoreLimit, SemaphorePermit, permits};
use crate::common::error::{Error, GuardLossReason};
use crate::common::paths::check_path;
use crate::guard::held::with;
use crate::reliable_write::protected::LockNaming;
use crate::wait_queue::builder::{AcquireOptions, options};
use crate::wait_queue::queue::{LEASES, WaitQueueEntry};
use crate::wait_queue::ticket::WaitQueueTicket;

/// The maximum number of permits in one request. Each needs memory before the client can check the size of the multi.
/// This is about ten times as many as the default `jute.maxbuffer` allows.
const MAX_PERMITS_PER_REQUEST: u32 = 100_000;
/// The maximum size of the extra copies of the payload in one request, which has one copy per permit.
const MAX_COPIED_PAYLOAD_BYTES: u64 = 64 << 20;

/// A builder for acquiring semaphore permits. Await it to wait for the permits and get a guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::semaphore::{SemaphoreLimit, Semaphore};
/// let pool = Semaphore::at("/pool", SemaphoreLimit::Fixed(4)).on(&client);
/// let four = pool.acquire_many(4).timeout(Duration::from_secs(60)).payload("host-1").await?;
/// assert_eq!(four.count(), 4);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "no permit is acquired until this is awaited"]
pub struct SemaphoreAcquireBuilder {
    options: AcquireOptions,
    permits: SemaphoreLimit,
    count: u32,
}

impl SemaphoreAcquireBuilder {
    with!(SemaphorePermit, SemaphorePermit::release);

    options!();

    pub(super) fn new(client: Option<Client>, path: String, permits: SemaphoreLimit, count: u32) -> Self {
        SemaphoreAcquireBuilder { options: AcquireOptions::new(client, path, "semaphore"), permits, count }
    }

    /// Acquires the permits if enough are free and there are no waiters. Otherwise returns `None` and leaves no znode
    /// behind. A concurrent call counts as a waiter, so it can make this one return `None` although permits are free.
    ///
    /// Does not wait for other contenders. The timeout still limits the requests to the server.
    ///
    /// # Errors
    /// The same as when the builder is awaited directly.
    pub async fn try_acquire(self) -> Result<Option<SemaphorePermit>, Error> {
        self.validate()?;
        self.options.wait_timeout().apply(self.across_sessions(Self::try_now)).await
    }

    /// Joins the wait queue, and returns a ticket without waiting for the permits.
    ///
    /// Use the ticket to check the position in the queue before waiting. The timeout applies to joining the queue only.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::semaphore::{SemaphoreLimit, Semaphore};
    /// let pool = Semaphore::at("/pool", SemaphoreLimit::Fixed(1)).on(&client);
    /// let permit = pool.acquire().await?;
    /// let (first, second) = (pool.acquire().enqueue().await?, pool.acquire().enqueue().await?);
    /// assert_eq!((first.position().await?, second.position().await?), (0, 1));
    /// permit.release().await?;
    /// let permit = first.wait().await?;
    /// # drop((permit, second));
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// `Error::Invalid` or `Error::Timeout`, as when the builder is awaited directly. Errors that arise at the head of
    /// the queue come from `WaitQueueTicket::wait`.
    pub async fn enqueue(self) -> Result<WaitQueueTicket<SemaphorePermit>, Error> {
        self.validate()?;
        let join = self.across_sessions(|builder| async move { builder.join_queue().await });
        let entry = self.options.wait_timeout().apply(join).await?;
        let request = self.request();
        Ok(WaitQueueTicket::with_acquire_fn(entry, |entry| request.wait(entry)))
    }

    /// Calls `attempt` with a builder that is bound to a session, and again in the next session after an expiry.
    async fn across_sessions<T, F: Future<Output = Result<T, Error>>>(
        &self,
        attempt: impl Fn(SemaphoreAcquireBuilder) -> F,
    ) -> Result<T, Error> {
        self.options.across_sessions(|options| attempt(SemaphoreAcquireBuilder { options, ..self.clone() })).await
    }

    async fn try_now(self) -> Result<Option<SemaphorePermit>, Error> {
        self.options.until_own_znodes_deleted().await?;
        let entry = self.join_queue().await?;
        self.request().try_now(entry).await
    }

    async fn wait(self) -> Result<SemaphorePermit, Error> {
        loop {
            match self.wait_once().await {
                // Another client deleted this contender's znode, or the whole queue. Rejoin at the end of the queue.
                Err(Error::Lost { loss: GuardLossReason::NodeDeleted, .. }) => {}
                outcome => return outcome,
            }
        }
    }

    async fn wait_once(&self) -> Result<SemaphorePermit, Error> {
        let entry = self.join_queue().await?;
        self.request().wait(entry).await
    }

    async fn join_queue(&self) -> Result<WaitQueueEntry, Error> {
        let locks = AcquireOptions { path: path::join(&self.options.path, LOCKS), ..self.options.clone() };
        let entry = locks.enqueue(LockNaming::Curator).await?;
        let SemaphoreLimit::Fixed(permits) = self.permits else { return Ok(entry) };
        // Check the limit only after joining the queue: the entry keeps the semaphore's container znode, which stores
        // the limit, from being deleted.
        match permits::ensure_fixed_limit(entry.client(), &self.options.path, permits).await {
            Ok(()) => Ok(entry),
            Err(error) => entry.leave().await.and(Err(error)),
        }
    }

    fn request(&self) -> SemaphoreAcquireParams {
        SemaphoreAcquireParams {
            leases: path::join(&self.options.path, LEASES),
            permits: self.permits.clone(),
            count: self.count as usize,
            payload: self.options.payload.clone(),
            parents: self.options.parents.unwrap_or_default(),
            hold_options: self.options.hold_options,
        }
    }

    /// Rejects requests that can never be granted.
    fn validate(&self) -> Result<(), Error> {
        check_path(&self.options.path)?;
        let path = &self.options.path;
        if self.count == 0 {
            return Err(Error::Invalid(format!("{path}: cannot acquire zero permits")));
        }
        if self.count > MAX_PERMITS_PER_REQUEST {
            return Err(Error::Invalid(format!("{path}: {} permits do not fit in one request", self.count)));
        }
        let (count, bytes) = (self.count, self.options.payload.len() as u64);
        if u64::from(count - 1).saturating_mul(bytes) > MAX_COPIED_PAYLOAD_BYTES {
            let reason = format!("{count} permits with a payload of {bytes} bytes each do not fit in one request");
            return Err(Error::Invalid(format!("{path}: {reason}; use a smaller payload")));
        }
        match &self.permits {
            SemaphoreLimit::Fixed(permits) if self.count > *permits => {
                Err(Error::Invalid(format!("{path}: cannot acquire {} permits; the limit is {permits}", self.count)))
            }
            SemaphoreLimit::Shared(limit_path) => check_path(limit_path),
            SemaphoreLimit::Fixed(_) => Ok(()),
        }
    }
}

impl IntoFuture for SemaphoreAcquireBuilder {
    type Output = Result<SemaphorePermit, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Joins the wait queue and waits for the permits.
    ///
    /// If the limit is [shared](SemaphoreLimit::Shared), a request for more permits than the current limit waits until
    /// the limit is raised.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the request is for zero or more than 100,000 permits, if it exceeds a fixed limit, or if
    ///   other clients use a different fixed limit.
    /// - [`Error::ForeignNames`] if a lock or an election has contenders at the same path.
    /// - `Error::Client` if the znode of a shared limit does not exist when this contender reaches the head of the
    ///   queue.
    /// - [`Error::Malformed`] if the stored limit does not have the format of its [`SemaphoreLimit`].
    ///
    /// # Cancel safety
    /// Dropping the future leaves the queue in the background, and releases any permits that were being granted.
    fn into_future(self) -> Self::IntoFuture {
        let (guid, seq, ahead, predecessor) = (Empty, Empty, Empty, Empty);
        let (path, count) = (&self.options.path, self.count);
        let span = debug_span!("semaphore.acquire", path, count, guid, seq, ahead, predecessor);
        let work = async move {
            self.validate()?;
            self.options.wait_timeout().apply(self.across_sessions(Self::wait)).await
        };
        Box::pin(work.instrument(span))
    }
}
