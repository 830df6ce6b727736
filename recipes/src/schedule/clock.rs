//! The clock that decides when a tick is due.

use std::future::pending;
use std::time::Duration;

use jiff::Timestamp;
use menagerie_core::client::{Client, Version};
use tokio::sync::watch;

use crate::common::error::Error;
use crate::common::retry::until_answered;
use crate::common::server_clock::ServerTimeEstimator;

/// The longest sleep before the server's clock is read again, because that clock may be adjusted.
const MAX_SLEEP: Duration = Duration::from_mins(1);

/// The source of the current time: the server's clock, or a manual clock that a test controls.
pub(super) struct ScheduleTimeSource {
    server: ServerTimeEstimator,
    manual: Option<watch::Receiver<Timestamp>>,
}

impl ScheduleTimeSource {
    pub(super) fn new(manual: Option<watch::Receiver<Timestamp>>) -> Self {
        ScheduleTimeSource { server: ServerTimeEstimator::default(), manual }
    }

    /// Returns the current time. Writes to the znode `probe` if there is no recent sample of the server's clock.
    pub(super) async fn now(&self, client: &Client, probe: &str) -> Result<Timestamp, Error> {
        if let Some(manual) = &self.manual {
            return Ok(*manual.borrow());
        }
        let now_ms = match self.server.now_ms(client) {
            Some(now_ms) => now_ms,
            None => {
                self.server.record_sample(client, &until_answered(|| client.set_data(probe, "", Version::Any)).await?)
            }
        };
        Timestamp::from_millisecond(now_ms as i64)
            .map_err(|error| Error::Invalid(format!("the server's clock is out of range: {error}")))
    }

    /// Sleeps from `now` until `time`, for at most `MAX_SLEEP`. With a manual clock, waits until it reaches `time`.
    pub(super) async fn sleep(&self, now: Timestamp, time: Timestamp) {
        let Some(mut manual) = self.manual.clone() else {
            return tokio::time::sleep(elapsed(now, time).min(MAX_SLEEP)).await;
        };
        let is_closed = manual.wait_for(|now| *now >= time).await.is_err();
        if is_closed {
            pending::<()>().await;
        }
    }
}

/// Returns the time from `from` to `to`, or zero if `to` is earlier.
pub(super) fn elapsed(from: Timestamp, to: Timestamp) -> Duration {
    Duration::try_from(to.duration_since(from)).unwrap_or_default()
}
