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
//! rate. In any interval `t` on the server's clock, it grants at most `count + count * t / per` permits. Callers of
//! [`RateLimit::acquire`] on one client are served in order, but a session expiry can reorder the waiting callers.
//! There is no order between clients.
//!
//! A permit counts at the time when its write was first sent. If a disconnect delays that write or its reply, the
//! caller gets the permit later, possibly together with the next burst.
//!
//! The client estimates that time from its last sample of the server's clock. The estimate lags by up to three round
//! trips of that sample, and by any suspend of the client's machine since then. A lag of `d` can allow
//! `count * d / per` extra permits once, but at most one extra burst.
//!
//! The interval between permits, `per / count`, is rounded up to whole microseconds. This does not change the burst,
//! and lowers a rate of up to 10,000 permits per second by less than 1%.
//!
//! # Failure handling
//!
//! A permit is taken only once it is available, so a caller that stops waiting or dies consumes nothing, unless the
//! write that takes its permit was already sent. A permit that was taken is never returned. A lost reply does not
//! consume a second permit, unless another client deletes the write's receipt before the retry, as a recursive delete
//! of `<path>` does.
//!
//! If the server's clock is set back, permits are withheld until it has caught up with the time in the znode. To resume
//! earlier, wait a minute, so that no client uses an old clock sample, and then delete the znode. Waiting callers
//! notice that after about a second, or `per / count` if that is longer.
//!
//! # Fencing
//!
//! None: a permit allows an operation to start and does not track when it ends. To limit concurrency, use a
//! [`Semaphore`](crate::Semaphore).
//!
//! # Cost
//!
//! Without contention, taking permits costs one read and two writes. Sampling the server's clock adds one `sync`, one
//! write and one or two reads, on a handle's first use on each connection and then at most once a minute. Concurrent
//! callers on one client share these requests, even if they use separate handles. While no permit is available, each
//! waiting client reads once per permit. After the server's clock was set back, it reads once a second, or once per
//! `per / count` if that is longer.
//!
//! # Znode layout
//!
//! `<path>` holds the time up to which permits have been granted, as decimal microseconds since the Unix epoch. Each
//! write also creates a receipt, an ephemeral child `_r_<uuid>` that exists for one round trip and makes retries safe.
//! Without the `DELETE` permission on `<path>`, each write leaves its receipt behind until the session ends.
//! An empty znode means that no permit has been granted yet. Do not use another recipe's container parent as `<path>`:
//! the server deletes it once it has no children, and the limiter then allows a new burst.
//!
//! # Test coverage
//!
//! Tested with lost replies and contention.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::Stat;

use crate::common::error::Error;
use crate::common::random;
use crate::common::retry::until_answered;
use crate::common::server_clock::{ServerTimeEstimator, connection_id};
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::register::ZnodeCasRegister;
use crate::session::ambient::{self, on_client};
use crate::session::binding::across_sessions;
use crate::session::combiner::{self, CallCombinerReceiver};

/// The minimum interval between permits, which is the resolution of the stored timestamp.
const MIN_INTERVAL: Duration = Duration::from_micros(1);

/// The maximum period, chosen so that adding it to the server's time cannot overflow.
const MAX_PERIOD: Duration = Duration::from_hours(24 * 365 * 100);

/// The maximum random delay that is added to a wait. Without it, the client with the lowest latency would get every
/// permit.
const MAX_JITTER: Duration = Duration::from_millis(100);

/// How often a waiting client reads the znode if the next permit is more than one interval away. That happens after the
/// server's clock was set back. If `per / count` is longer, the client waits that long instead.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A rate limit that is shared across processes. All of them must use the same `count` and `per`.
///
/// After a change to a shorter `per`, earlier grants can delay all permits for up to the old `per`. To avoid that, use
/// a new path.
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
    parents: MissingParentPolicy,
    clock: ServerTimeEstimator,
}

impl RateLimit {
    /// Creates a handle for the limit at `path`, which allows `count` permits in each period `per`.
    pub fn at(path: impl Into<String>, count: u32, per: Duration) -> Self {
        let (parents, clock) = (MissingParentPolicy::default(), ServerTimeEstimator::default());
        RateLimit { client: None, path: path.into(), count, per, parents, clock }
    }

    on_client!(client);

    /// Sets how missing parent znodes are handled. The default is [`MissingParentPolicy::Container`].
    #[must_use]
    pub fn parents(mut self, parents: MissingParentPolicy) -> Self {
        self.parents = parents;
        self
    }

    /// Waits until a permit is available, and takes it.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if `count` is 0, the rate exceeds one permit per microsecond, or `per` exceeds 100 years.
    /// - [`Error::Indeterminate`] if the session ended before the reply to the write that takes this permit arrived.
    ///
    /// # Cancel safety
    /// Dropping the future while it waits consumes no permit. If the write that takes its permit was already sent, the
    /// permit goes to another caller on this client that was already waiting, or else is lost.
    pub async fn acquire(&self) -> Result<(), Error> {
        self.request(true).await.map(drop)
    }

    /// Takes a permit if one is available now. Otherwise returns `false` and consumes nothing.
    ///
    /// # Errors
    /// Same as [`RateLimit::acquire`].
    pub async fn try_acquire(&self) -> Result<bool, Error> {
        self.request(false).await
    }

    async fn request(&self, may_wait: bool) -> Result<bool, Error> {
        let interval = self.interval().ok_or_else(|| {
            Error::Invalid(format!(
                "{}: unsupported rate limit of {} permits per {:?}",
                self.path, self.count, self.per
            ))
        })?;
        let client = ambient::select(self.client.clone(), &self.path).await?;
        let request = |session: Client| async move {
            let options = format!("{} {:?} {:?} {may_wait}", self.count, self.per, self.parents);
            let start = |callers| self.clone().serve(session.clone(), callers, interval, may_wait);
            combiner::call(&session, &self.path, options, (), start).await
        };
        across_sessions(&client, request).await
    }

    /// Returns the interval between permits, or `None` if the limit is not supported. Rounds up to whole microseconds,
    /// because the stored time would drop a fraction and the rate would then exceed the limit.
    fn interval(&self) -> Option<Duration> {
        if self.per.checked_div(self.count)? < MIN_INTERVAL || self.per > MAX_PERIOD {
            return None;
        }
        let micros = self.per.as_nanos().div_ceil(u128::from(self.count) * MIN_INTERVAL.as_nanos());
        u64::try_from(micros).ok().map(Duration::from_micros)
    }

    /// Grants permits to `callers` in order. If too few permits are available, the remaining callers keep waiting if
    /// `may_wait` is set, and otherwise get `false`.
    async fn serve(
        self,
        client: Client,
        callers: CallCombinerReceiver<(), bool>,
        interval: Duration,
        may_wait: bool,
    ) -> ! {
        loop {
            callers.oldest().await;
            let mut batch_end = callers.next_id();
            let taken = self.take_available(&client, &callers, interval, &mut batch_end).await;
            // Reply only to the callers before `batch_end`. Later ones may have arrived after the clock was read, and
            // must not get a permit that is charged to a time before their call.
            let reply_to_oldest = |count: usize, reply: Result<bool, Error>| {
                for id in callers.oldest_ids(count).into_iter().take_while(|id| *id < batch_end) {
                    callers.reply(id, reply.clone());
                }
            };
            match taken {
                Ok((granted, wait)) => {
                    reply_to_oldest(granted, Ok(true));
                    if !may_wait && !wait.is_zero() {
                        reply_to_oldest(usize::MAX, Ok(false));
                    } else if !wait.is_zero() {
                        let max_jitter = (interval / 2).min(self.per / 10).min(MAX_JITTER);
                        let jitter = Duration::from_micros(random::below(max_jitter.as_micros() as u64));
                        let wait = wait.min(interval.max(RECHECK_INTERVAL));
                        // If the session ends first, the next read reports that.
                        drop(tokio::time::timeout(wait + jitter, client.states().ended()).await);
                    }
                }
                Err(error) => reply_to_oldest(usize::MAX, Err(error)),
            }
        }
    }

    /// Takes one permit for each waiting caller, as far as permits are available now. Returns the number taken and the
    /// time until the next one is available. Sets `batch_end` to the id of the first caller that was not considered.
    async fn take_available(
        &self,
        client: &Client,
        callers: &CallCombinerReceiver<(), bool>,
        interval: Duration,
        batch_end: &mut u64,
    ) -> Result<(usize, Duration), Error> {
        let mut register = ZnodeCasRegister::new(client, &self.path, false, self.parents);
        let description = format!("acquiring a permit from {}", self.path);
        loop {
            // Sampling the clock writes the data back. On a lagging server, that data could be from a deleted znode.
            let (needs_sample, connection) = (self.clock.now_ms(client).is_none(), connection_id(client));
            let Some((data, stat)) = if needs_sample { register.read_latest().await } else { register.read().await }?
            else {
                register.create_if_missing(&encode(Duration::ZERO)).await?;
                continue;
            };
            let granted_until = self.decode(&data)?;
            *batch_end = callers.next_id();
            let Some(now) = self.now(client, &stat) else {
                // If the sample has expired during the read, read again with a `sync`.
                if needs_sample {
                    self.sample_clock(client, connection, &data, &stat).await?;
                }
                continue;
            };
            // Allow a burst: grants may run up to `count` intervals ahead of the clock. Because the interval is rounded
            // up, `per` could be too short for a full burst.
            let (start, horizon) = (granted_until.max(now), now + interval * self.count);
            let available = horizon.saturating_sub(start).as_nanos() / interval.as_nanos();
            let waiting = callers.oldest_ids(available.min(self.count.into()) as usize);
            let taken = waiting.partition_point(|id| *id < *batch_end);
            let next = start + interval * taken as u32;
            if let Some(last) = waiting[..taken].last() {
                match register.compare_and_set(&description, &stat, &encode(next)).await {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(error) => {
                        // The write took no permit for later callers, so they must not get its `Indeterminate` error.
                        *batch_end = last + 1;
                        return Err(error);
                    }
                }
            }
            return Ok((taken, (next + interval).saturating_sub(horizon)));
        }
    }

    /// Returns the server's time, or `None` if there is no recent sample of its clock.
    fn now(&self, client: &Client, stat: &Stat) -> Option<Duration> {
        let now_ms = self.clock.now_ms(client)?;
        // A write that is later than the estimate proves that the estimate lags, as after a suspend of this machine or
        // a forward step of the server's clock. Without a correction, callers would wait for the whole lag.
        let now_ms = if stat.mtime.unsigned_abs() > now_ms { self.clock.record_sample(client, stat) } else { now_ms };
        Some(Duration::from_millis(now_ms))
    }

    /// Samples the server's clock by writing `data` back, unless the znode has changed. This makes `stat` stale. `data`
    /// and `stat` must have been read after a `sync`, and `connection` must have been current before that.
    async fn sample_clock(
        &self,
        client: &Client,
        connection: (i64, u64),
        data: &Bytes,
        stat: &Stat,
    ) -> Result<(), Error> {
        match until_answered(|| client.set_data(&self.path, data.clone(), Version::Is(stat.version))).await {
            Ok(written) => drop(self.clock.record_sample(client, &written)),
            // Another client has written since the `sync`, so its write is a recent sample too. After a reconnect, that
            // write could be much older, or have the time of another leader.
            Err(error) if error.is_bad_version() => {
                let written = until_answered(|| client.exists(&self.path)).await?;
                if let Some(written) = written.filter(|_| connection_id(client) == connection) {
                    self.clock.record_sample(client, &written);
                }
            }
            Err(error) if error.is_no_node() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn decode(&self, data: &Bytes) -> Result<Duration, Error> {
        let digits = if data.is_empty() { Some("0") } else { std::str::from_utf8(data).ok() };
        let time = digits.and_then(|digits| digits.parse().ok()).map(Duration::from_micros);
        time.ok_or_else(|| Error::malformed(&self.path, "expected microseconds in decimal digits"))
    }
}

fn encode(time: Duration) -> Bytes {
    time.as_micros().to_string().into()
}
