//! Throughput and latency over time, computed from the logs of the raw clients.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::check::{ClientLog, What};

/// All requests of a run.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// Sorted by time.
    replies: Vec<Reply>,
    /// How many requests lost their connection before an answer came.
    pub unanswered: usize,
}

#[derive(Clone, Copy, Debug)]
struct Reply {
    at: Duration,
    latency: Duration,
    is_write: bool,
}

/// The latencies of some requests, sorted.
#[derive(Clone, Debug)]
pub struct Latencies(Vec<Duration>);

impl Timeline {
    /// Reads logs whose times are microseconds.
    pub fn of(clients: &[ClientLog]) -> Self {
        let (mut replies, mut requests) = (Vec::new(), 0);
        for log in clients {
            let mut pending = BTreeMap::new();
            for step in &log.steps {
                let at = Duration::from_micros(step.at);
                match &step.what {
                    What::Asked { xid, action } => {
                        requests += 1;
                        pending.insert(xid, (at, action.is_write()));
                    }
                    What::Answered { xid, .. } => {
                        let reply = |(sent, is_write)| Reply { at, latency: at.saturating_sub(sent), is_write };
                        replies.extend(pending.remove(xid).map(reply));
                    }
                    _ => {}
                }
            }
        }
        replies.sort_by_key(|reply| reply.at);
        Timeline { unanswered: requests - replies.len(), replies }
    }

    /// The latencies of the requests that were answered in this time.
    pub fn latencies(&self, time: &Range<Duration>) -> Latencies {
        let mut latencies: Vec<_> = self.within(time).iter().map(|reply| reply.latency).collect();
        latencies.sort_unstable();
        Latencies(latencies)
    }

    /// The longest part of this time in which no client got an answer to a write.
    pub fn longest_write_gap(&self, time: &Range<Duration>) -> Duration {
        let writes = self.within(time).iter().filter(|reply| reply.is_write).map(|reply| reply.at);
        let starts = [time.start].into_iter().chain(writes.clone());
        starts.zip(writes.chain([time.end])).map(|(start, end)| end.saturating_sub(start)).max().unwrap_or_default()
    }

    fn within(&self, time: &Range<Duration>) -> &[Reply] {
        let index = |at| self.replies.partition_point(|reply| reply.at < at);
        &self.replies[index(time.start)..index(time.end)]
    }
}

impl Latencies {
    /// How many requests there were.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// A percentile by nearest rank, in milliseconds. `None` without requests.
    pub fn percentile_ms(&self, percent: usize) -> Option<f64> {
        let rank = (self.0.len() * percent).div_ceil(100);
        Some(self.0.get(rank.checked_sub(1)?)?.as_secs_f64() * 1e3)
    }
}

/// A time as `minutes:seconds`.
pub fn minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}
