//! An estimate of the server's clock, which gives all clients a common time base. The estimate is the `mtime` of a
//! recent write plus the local time elapsed since its reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::Stat;
use tokio::time::Instant;

/// How long a clock sample stays valid. Either clock may drift or be adjusted.
const MAX_SAMPLE_AGE: Duration = Duration::from_mins(1);

/// An estimate of the server's current time. Clones share their samples.
///
/// Samples are stored by [`connection_id`], because clones of a recipe's handle can use different clients.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServerTimeEstimator(Arc<Mutex<BTreeMap<(i64, u64), ServerTimeSample>>>);

/// A server timestamp, and the local time at which it was received.
#[derive(Debug, Clone, Copy)]
struct ServerTimeSample {
    unix_ms: u64,
    at: Instant,
}

impl ServerTimeEstimator {
    /// Returns the server's time in Unix milliseconds, or `None` if the client's connection has no recent sample.
    ///
    /// Apart from clock drift, the estimate is never ahead of the server, and lags by at most the duration of the
    /// sampling requests. A suspend of the machine adds to the lag, because it stops the monotonic clock. A long
    /// suspend also ends the session, so a sample from another session is not used. Neither is a sample from an earlier
    /// connection: an election disconnects every client, and the new leader's clock may differ.
    pub(crate) fn now_ms(&self, client: &Client) -> Option<u64> {
        let connection = connection_id(client);
        let sample = *self.0.lock().get(&connection)?;
        let age = sample.at.elapsed();
        (age < MAX_SAMPLE_AGE).then(|| sample.unix_ms + age.as_millis() as u64)
    }

    /// Records a sample from any client's write that has just completed, or whose `mtime` is ahead of the estimate.
    /// Returns the write's time in Unix milliseconds.
    pub(crate) fn record_sample(&self, client: &Client, written: &Stat) -> u64 {
        let (unix_ms, connection) = (written.mtime.unsigned_abs(), connection_id(client));
        let mut samples = self.0.lock();
        if samples.insert(connection, ServerTimeSample { unix_ms, at: Instant::now() }).is_none() {
            samples.retain(|_, sample| sample.at.elapsed() < MAX_SAMPLE_AGE);
        }
        unix_ms
    }
}

/// Returns the time at which a znode was created, by the server's clock.
pub(crate) fn created_at(stat: &Stat) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(stat.ctime.unsigned_abs())
}

/// Returns the session id and the session's connection count, which together identify the client's latest connection.
pub(crate) fn connection_id(client: &Client) -> (i64, u64) {
    let status = client.status();
    (status.session_id, status.connections)
}
