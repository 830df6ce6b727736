//! [`RateLimit`]: a limit on how often something is done, for all processes together.
//!
//! ```
//! use std::time::Duration;
//! use menagerie_recipes::RateLimit;
//! # use menagerie_core::{client::Client, embedded::Server};
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = Server::start().await?;
//! # menagerie_recipes::init(Client::connect(server.connect_string()).await?);
//! let mails = RateLimit::at("/limits/mails", 100, Duration::from_secs(60)); // a hundred a minute
//! mails.acquire().await?;
//! // ... send one ...
//! # Ok(())
//! # }
//! ```
//!
//! * **Guarantee.** In any time `t` no more than `count` + `count` × `t` / `per` permits are given, by the service's clock: `count` at once, and then
//!   evenly. First come, first served, in the order of the service.
//! * **When things fail.** A permit is never given back: one whose caller dies or stops waiting is used up. Over a lost reply none is taken twice.
//! * **Fencing.** None: a permit allows a beginning, and does not know of an end. To limit how many work at once, see
//!   [`Semaphore`](crate::Semaphore).
//!
//! Each permit costs a read and two writes: this is for tens of permits a second, not for thousands. Layout: the data of `<path>` are the time up to
//! which permits are given, in microseconds of Unix time, in decimal digits. Receipts are ephemeral children `_r_<uuid>`, which last for one round
//! trip. Status: tested under lost replies and contention.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::Stat;

use crate::base::error::Error;
use crate::base::retry::until_answered;
use crate::base::server_clock::ServerClock;
use crate::session::ambient;
use crate::session::on::on_client;
use crate::write::parents::Parents;
use crate::write::register::Register;

/// What the znode can tell of: no more than one permit in a microsecond.
const SHORTEST: Duration = Duration::from_micros(1);

/// A time that can be added to that of the service.
const LONGEST: Duration = Duration::from_hours(24 * 365 * 100);

/// A limit that all processes share. All must give the same numbers.
///
/// It uses the [ambient client](crate::ambient), or the one that [`on`](RateLimit::on) names.
///
/// ```
/// # use menagerie_core::{client::Client, embedded::Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = Server::start().await?;
/// # let client = Client::connect(server.connect_string()).await?;
/// use std::time::Duration;
/// use menagerie_recipes::RateLimit;
/// let limit = RateLimit::at("/api", 2, Duration::from_secs(3600)).on(&client);
/// assert!(limit.try_acquire().await? && limit.try_acquire().await?);
/// assert!(!limit.try_acquire().await?, "the next one is there in half an hour");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct RateLimit {
    client: Option<Client>,
    path: String,
    count: u32,
    per: Duration,
    parents: Parents,
    clock: ServerClock,
}

impl RateLimit {
    /// `count` permits in each `per`.
    pub fn at(path: impl Into<String>, count: u32, per: Duration) -> Self {
        let (parents, clock) = (Parents::default(), ServerClock::default());
        RateLimit { client: None, path: path.into(), count, per, parents, clock }
    }

    on_client!(client);

    /// What to do about missing directories above the limit; [`Parents::Container`] by default.
    #[must_use]
    pub fn parents(mut self, parents: Parents) -> Self {
        self.parents = parents;
        self
    }

    /// Takes the next permit, and waits until its time has come. Dropping the future may use the permit up.
    ///
    /// # Errors
    /// [`Error::Invalid`] when the limit allows none, more than one in a microsecond, or is one for more than a hundred years;
    /// [`Error::Indeterminate`] when the session ended before the answer came.
    pub async fn acquire(&self) -> Result<(), Error> {
        if let Some(wait) = self.take(Duration::MAX).await? {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }

    /// Takes a permit if there is one now; false when there is none, and none is used up then.
    ///
    /// # Errors
    /// As [`RateLimit::acquire`].
    pub async fn try_acquire(&self) -> Result<bool, Error> {
        Ok(self.take(Duration::ZERO).await?.is_some())
    }

    /// Takes the next permit if its time comes within `patience`, and tells how long that is.
    async fn take(&self, patience: Duration) -> Result<Option<Duration>, Error> {
        let interval = self.per.checked_div(self.count).filter(|each| *each >= SHORTEST && self.per <= LONGEST);
        let interval = interval.ok_or_else(|| {
            Error::Invalid(format!(
                "{}: {} permits in {:?} are no limit that can be kept",
                self.path, self.count, self.per
            ))
        })?;
        let client = ambient::resolve(self.client.clone(), &self.path).await?;
        let mut register = Register::new(&client, &self.path, false, self.parents);
        let what = format!("a permit of {}", self.path);
        loop {
            let Some((data, stat)) = register.read().await? else {
                register.make(&encode(Duration::ZERO)).await?;
                continue;
            };
            let given_until = self.decode(&data)?;
            let Some(now) = self.now(&client, &data, &stat).await? else { continue };
            let next = given_until.max(now) + interval;
            // As many as fit into the time may be given at once.
            let wait = next.saturating_sub(now + self.per);
            if wait > patience {
                return Ok(None);
            }
            if register.exchange(&what, &stat, &encode(next)).await? {
                return Ok(Some(wait));
            }
        }
    }

    /// The service's time. `None` when it had to be asked by a write: what was read is old then.
    async fn now(&self, client: &Client, data: &Bytes, stat: &Stat) -> Result<Option<Duration>, Error> {
        if let Some(now_ms) = self.clock.now_ms() {
            return Ok(Some(Duration::from_millis(now_ms)));
        }
        match until_answered(|| client.set_data(&self.path, data.clone(), Version::Is(stat.version))).await {
            Ok(written) => drop(self.clock.set(&written)),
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
            what: "expected microseconds in decimal digits",
        })
    }
}

fn encode(time: Duration) -> Bytes {
    time.as_micros().to_string().into()
}
