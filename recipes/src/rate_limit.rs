//! A distributed rate limiter, [`RateLimit`], whose budget is shared by all processes.
//!
//! ```
//! use std::time::Duration;
//! use menagerie_recipes::RateLimit;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let emails = RateLimit::at("/limits/emails", 100, Duration::from_secs(60)); // 100 per minute
//! emails.acquire().await?;
//! // ... send one email ...
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! The limiter behaves like a token bucket: it allows a burst of `count` permits and then grants permits at an even
//! rate. In any interval `t` on the server's clock, it grants at most `count + count * t / per` permits. Permits are
//! granted in the order in which the server processes the requests.
//!
//! # Failure handling
//!
//! A permit is never returned, even if its caller dies or stops waiting. A lost reply never consumes a second permit.
//!
//! # Fencing
//!
//! None: a permit allows an operation to start and does not track when it ends. To limit concurrency, use a
//! [`Semaphore`](crate::Semaphore).
//!
//! # Cost
//!
//! Each permit costs one read and two writes. This suits tens of permits per second, not thousands.
//!
//! # Znode layout
//!
//! `<path>` holds the time up to which permits have been granted, as decimal microseconds since the Unix epoch. Each
//! write also creates a receipt, an ephemeral child `_r_<uuid>` that exists for one round trip and makes retries safe.
//!
//! # Test coverage
//!
//! Tested with lost replies and contention.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::Stat;

use crate::common::error::Error;
use crate::common::retry::until_answered;
use crate::common::server_clock::ServerClock;
use crate::reliable_write::parents::ParentPolicy;
use crate::reliable_write::register::CasRegister;
use crate::session::ambient::{self, on_client};
use crate::session::binding::across_sessions;

/// The minimum interval between permits, which is the resolution of the stored timestamp.
const MIN_INTERVAL: Duration = Duration::from_micros(1);

/// The maximum period, chosen so that adding it to the server's time cannot overflow.
const MAX_PERIOD: Duration = Duration::from_hours(24 * 365 * 100);

/// A rate limit that is shared across processes. All of them must use the same `count` and `per`.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](RateLimit::on) sets another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::RateLimit;
/// let limit = RateLimit::at("/api", 2, Duration::from_secs(3600)).on(&client);
/// assert!(limit.try_acquire().await? && limit.try_acquire().await?);
/// assert!(!limit.try_acquire().await?, "the next permit is available in half an hour");
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct RateLimit {
    client: Option<Client>,
    path: String,
    count: u32,
    per: Duration,
    parents: ParentPolicy,
    clock: ServerClock,
}

impl RateLimit {
    /// Creates a handle for the limit at `path`, which allows `count` permits in each period `per`.
    pub fn at(path: impl Into<String>, count: u32, per: Duration) -> Self {
        let (parents, clock) = (ParentPolicy::default(), ServerClock::default());
        RateLimit { client: None, path: path.into(), count, per, parents, clock }
    }

    on_client!(client);

    /// Sets how missing parent znodes are handled. The default is [`ParentPolicy::Container`].
    #[must_use]
    pub fn parents(mut self, parents: ParentPolicy) -> Self {
        self.parents = parents;
        self
    }

    /// Reserves the next permit and waits until it is due.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if `count` is 0, the rate exceeds one permit per microsecond, or `per` exceeds 100 years.
    /// - [`Error::Indeterminate`] if the session ended before the reply arrived.
    ///
    /// # Cancel safety
    /// If the future is dropped, the permit may still be consumed.
    pub async fn acquire(&self) -> Result<(), Error> {
        if let Some(wait) = self.reserve(Duration::MAX).await? {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }

    /// Takes a permit if one is available now. Otherwise returns `false` and consumes nothing.
    ///
    /// # Errors
    /// Same as [`RateLimit::acquire`].
    pub async fn try_acquire(&self) -> Result<bool, Error> {
        Ok(self.reserve(Duration::ZERO).await?.is_some())
    }

    /// Reserves the next permit if it is due within `max_wait`, and returns the time until it is due.
    async fn reserve(&self, max_wait: Duration) -> Result<Option<Duration>, Error> {
        let interval = self.per.checked_div(self.count).filter(|each| *each >= MIN_INTERVAL && self.per <= MAX_PERIOD);
        let interval = interval.ok_or_else(|| {
            Error::Invalid(format!(
                "{}: unsupported rate limit of {} permits per {:?}",
                self.path, self.count, self.per
            ))
        })?;
        let client = ambient::select(self.client.clone(), &self.path).await?;
        across_sessions(&client, |session| self.reserve_in(session, interval, max_wait)).await
    }

    async fn reserve_in(
        &self,
        client: Client,
        interval: Duration,
        max_wait: Duration,
    ) -> Result<Option<Duration>, Error> {
        let mut register = CasRegister::new(&client, &self.path, false, self.parents);
        let description = format!("acquiring a permit from {}", self.path);
        loop {
            let Some((data, stat)) = register.read().await? else {
                register.create_if_missing(&encode(Duration::ZERO)).await?;
                continue;
            };
            let granted_until = self.decode(&data)?;
            let Some(now) = self.now(&client, &data, &stat).await? else { continue };
            let next = granted_until.max(now) + interval;
            // Allow a burst: reservations may run up to one period ahead of the clock without waiting.
            let wait = next.saturating_sub(now + self.per);
            if wait > max_wait {
                return Ok(None);
            }
            if register.compare_and_set(&description, &stat, &encode(next)).await? {
                return Ok(Some(wait));
            }
        }
    }

    /// Returns the server's time. Returns `None` if a write was needed to read the clock, which makes `stat` stale.
    async fn now(&self, client: &Client, data: &Bytes, stat: &Stat) -> Result<Option<Duration>, Error> {
        if let Some(now_ms) = self.clock.now_ms() {
            return Ok(Some(Duration::from_millis(now_ms)));
        }
        match until_answered(|| client.set_data(&self.path, data.clone(), Version::Is(stat.version))).await {
            Ok(written) => drop(self.clock.record_sample(&written)),
            Err(error) if error.is_bad_version() || error.is_no_node() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(None)
    }

    fn decode(&self, data: &Bytes) -> Result<Duration, Error> {
        let digits = std::str::from_utf8(data).ok();
        let time = digits.and_then(|digits| digits.parse().ok()).map(Duration::from_micros);
        time.ok_or_else(|| Error::Malformed {
            path: self.path.clone(),
            detail: "expected microseconds in decimal digits",
        })
    }
}

fn encode(time: Duration) -> Bytes {
    time.as_micros().to_string().into()
}
