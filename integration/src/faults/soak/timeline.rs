//! Throughput and latency over time, computed from the logs of the raw clients.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::check::{ClientHistory, ClientHistoryEvent};

/// The reply times and latencies of all requests in a soak test.
#[derive(Clone, Debug)]
pub struct SoakLatencySamples {
    /// The replies, sorted by arrival time.
    replies: Vec<SoakLatencySample>,
    /// Number of requests that got no reply because they timed out or lost their connection.
    pub unanswered: usize,
}

#[derive(Clone, Copy, Debug)]
struct SoakLatencySample {
    at: Duration,
    latency: Duration,
    is_write: bool,
}

/// A sorted list of request latencies.
#[derive(Clone, Debug)]
pub struct SortedLatencies(Vec<Duration>);

impl SoakLatencySamples {
    /// Collects the arrival time and latency of every reply from client logs whose timestamps are in microseconds.
    pub fn from_logs(clients: &[ClientHistory]) -> Self {
        let (mut replies, mut requests) = (Vec::new(), 0);
        for log in clients {
            let mut pending = BTreeMap::new();
            for entry in &log.entries {
                let at = Duration::from_micros(entry.at);
                match &entry.event {
                    ClientHistoryEvent::Request { xid, request } => {
                        requests += 1;
                        pending.insert(xid, (at, request.is_write()));
                    }
                    ClientHistoryEvent::Response { xid, .. } => {
                        let reply =
                            |(sent, is_write)| SoakLatencySample { at, latency: at.saturating_sub(sent), is_write };
                        replies.extend(pending.remove(xid).map(reply));
                    }
                    _ => {}
                }
            }
        }
        replies.sort_by_key(|reply| reply.at);
        SoakLatencySamples { unanswered: requests - replies.len(), replies }
    }

    /// Returns the latencies of the requests whose replies arrived during `time`.
    pub fn latencies(&self, time: &Range<Duration>) -> SortedLatencies {
        let mut latencies: Vec<_> = self.within(time).iter().map(|reply| reply.latency).collect();
        latencies.sort_unstable();
        SortedLatencies(latencies)
    }

    /// Returns the longest interval within `time` in which no client received a reply to a write.
    pub fn longest_write_gap(&self, time: &Range<Duration>) -> Duration {
        let writes = self.within(time).iter().filter(|reply| reply.is_write).map(|reply| reply.at);
        let starts = [time.start].into_iter().chain(writes.clone());
        starts.zip(writes.chain([time.end])).map(|(start, end)| end.saturating_sub(start)).max().unwrap_or_default()
    }

    fn within(&self, time: &Range<Duration>) -> &[SoakLatencySample] {
        let index = |at| self.replies.partition_point(|reply| reply.at < at);
        &self.replies[index(time.start)..index(time.end)]
    }
}

impl SortedLatencies {
    /// Returns the number of requests.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns a nearest-rank percentile in milliseconds, or `None` if the list is empty.
    pub fn percentile_ms(&self, percent: usize) -> Option<f64> {
        let rank = (self.0.len() * percent).div_ceil(100);
        Some(self.0.get(rank.checked_sub(1)?)?.as_secs_f64() * 1e3)
    }
}

/// Formats a duration as `minutes:seconds`.
pub fn format_minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}
