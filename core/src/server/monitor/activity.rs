//! The task that turns each second's counters and samples into the member report, the namespace metrics and the
//! slow-request log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::locks::ContendedLockSampler;
use super::namespaces;
use super::report::{describe_clients, session_only};
use crate::inspect::activity::{
    ActivityReportClientInfo, LatencyBreakdown, LatencyPercentiles, LearnerLag, MemberLoadSample, MemberLoadStats,
    MemberReport, SlowRequest,
};
use crate::replica::MonotonicAndWallTime;
use crate::server::telemetry::heavy_hitters::{
    HeavyHitterSketchWindows, SHORT_WINDOW_SECONDS, per_second, push_bounded,
};
use crate::server::telemetry::metrics::{OpCodeMetricGroup, SlowRequestSample, TrafficSamplingCategory, nth_sample};
use crate::server::{ServerContext, ServerId};

const INTERVAL: Duration = Duration::from_secs(1);
/// Length of the load history: fifteen minutes, with one point every `SHORT_WINDOW_SECONDS`.
const MAX_HISTORY_POINTS: usize = 15 * 60 / SHORT_WINDOW_SECONDS;
const MAX_SLOW_REQUESTS: usize = 20;
/// Minimum time between two searches of all connections for the writers of hot paths.
const WRITER_SEARCH_INTERVAL_MS: u64 = 3_000;
/// The time after which the search is repeated for the same writers, because they may have reconnected.
const WRITER_CACHE_MS: u64 = 10_000;

/// Updates the member report once per second until the server stops. `failed` is cancelled when the event loop or the
/// disk thread ends. That counts as an unrecoverable error, unless a restart is planned.
pub(crate) async fn run(context: Arc<ServerContext>, failed: CancellationToken) {
    let mut aggregator = ServerActivityAggregator::default();
    aggregator.readings.push_back(CumulativeMetricsSample::take(&context, context.clock.monotonic_ms()));
    loop {
        tokio::select! {
            biased;
            () = context.stop.cancelled() => return,
            () = failed.cancelled() => break,
            () = tokio::time::sleep(INTERVAL) => aggregator.update(&context),
        }
    }
    let restarts = context.is_restored() || context.restart_requested.load(Ordering::Acquire);
    context.metrics.unrecoverable_errors.add(u64::from(!restarts));
}

/// The state of the task that builds this member's activity report once per second: the recent metric readings, the
/// heaviest clients and paths, the slow requests and the contended locks.
#[derive(Default)]
struct ServerActivityAggregator {
    updates: usize,
    /// The last `SHORT_WINDOW_SECONDS + 1` readings of the counters, one per second, oldest first.
    readings: VecDeque<CumulativeMetricsSample>,
    windows: HeavyHitterSketchWindows,
    slow_requests: VecDeque<SlowRequest>,
    history: VecDeque<MemberLoadSample>,
    locks: ContendedLockSampler,
    /// The client details of the sessions that write hot paths, from the search of the connections at the
    /// monotonic time `searched_ms`.
    writers: BTreeMap<i64, ActivityReportClientInfo>,
    searched_ms: Option<u64>,
}

impl ServerActivityAggregator {
    fn update(&mut self, context: &ServerContext) {
        let (tracker, now) = (&context.metrics.activity, context.clock.now());
        let mut samples = tracker.take_samples();
        let elapsed_ms = now.monotonic_ms - self.readings.back().map_or(0, |last| last.at_ms);
        let reading = CumulativeMetricsSample::take(context, now.monotonic_ms);
        push_bounded(&mut self.readings, reading, SHORT_WINDOW_SECONDS + 1);
        let (Some(first), Some(last)) = (self.readings.front(), self.readings.back()) else { return };
        let (load, learners) = (last.load_since(first), last.learners_since(first));
        self.updates += 1;
        if self.updates.is_multiple_of(SHORT_WINDOW_SECONDS) {
            push_bounded(&mut self.history, history_point(context, now, &load, &learners), MAX_HISTORY_POINTS);
        }
        if let Some(slow) = samples.slowest.take() {
            push_bounded(&mut self.slow_requests, log_slow_request(context, now, slow), MAX_SLOW_REQUESTS);
        }
        namespaces::record(context, &samples.messages, now.monotonic_ms);
        self.windows.push(&samples, elapsed_ms);
        let mut wanted = BTreeSet::new();
        let [short, long] = self.windows.report(|session| {
            wanted.insert(session);
            self.writers.get(&session).cloned().unwrap_or_else(|| session_only(session))
        });
        self.find_writers(&wanted, now.monotonic_ms, || describe_clients(context, wanted.iter().copied()));
        tracker.publish(MemberReport {
            load,
            learners,
            short,
            long,
            slow_requests: self.slow_requests.iter().rev().cloned().collect(),
            locks: if tracker.is_enabled() { self.locks.update(context, now.monotonic_ms) } else { Vec::new() },
            history: self.history.iter().copied().collect(),
            ..MemberReport::default()
        });
    }

    /// Finds the address and identity of the sessions in `wanted` among this member's connections, for the next report.
    /// The samples may lack them: a writer that causes many watch events may write too rarely to be sampled.
    fn find_writers(
        &mut self,
        wanted: &BTreeSet<i64>,
        now_ms: u64,
        search: impl FnOnce() -> BTreeMap<i64, ActivityReportClientInfo>,
    ) {
        let knows_all = wanted.iter().all(|session| self.writers.contains_key(session));
        let interval_ms = if knows_all { WRITER_CACHE_MS } else { WRITER_SEARCH_INTERVAL_MS };
        if !wanted.is_empty() && self.searched_ms.is_none_or(|searched_ms| now_ms >= searched_ms + interval_ms) {
            (self.writers, self.searched_ms) = (search(), Some(now_ms));
        }
    }
}

/// The cumulative counters and histogram buckets at one time.
struct CumulativeMetricsSample {
    at_ms: u64,
    /// Reads, writes, watch events, bytes received, bytes sent and slow requests.
    counts: [u64; 6],
    read_latency: Vec<u64>,
    write_latency: Vec<u64>,
    fsync_time_us: Vec<u64>,
    learners: BTreeMap<ServerId, (LearnerLag, Vec<u64>)>,
}

impl CumulativeMetricsSample {
    fn take(context: &ServerContext, at_ms: u64) -> Self {
        let (metrics, tracker) = (&context.metrics, &context.metrics.activity);
        let reads = if tracker.is_enabled() {
            let reads = OpCodeMetricGroup::ALL.iter().filter(|op| op.class() == Some(TrafficSamplingCategory::Read));
            reads.map(|op| tracker.count(*op)).sum()
        } else {
            metrics.read_latency.read().count
        };
        let learners = tracker.timeline.learners(at_ms).into_iter();
        CumulativeMetricsSample {
            at_ms,
            counts: [
                reads,
                metrics.update_latency.read().count,
                tracker.count(OpCodeMetricGroup::WatchEvent),
                metrics.bytes_received.get(),
                metrics.response_bytes.get() + metrics.watch_bytes.get(),
                tracker.slow_requests.get(),
            ],
            read_latency: metrics.read_latency.counts(),
            write_latency: metrics.update_latency.counts(),
            fsync_time_us: metrics.fsync_time_us.counts(),
            learners: learners.map(|(lag, ack_latency)| (lag.id, (lag, ack_latency.counts()))).collect(),
        }
    }

    fn load_since(&self, earlier: &CumulativeMetricsSample) -> MemberLoadStats {
        // `srst` can lower a counter.
        let rate =
            |at: usize| per_second(self.counts[at].saturating_sub(earlier.counts[at]), self.at_ms - earlier.at_ms);
        MemberLoadStats {
            reads_per_s: rate(0),
            writes_per_s: rate(1),
            watch_events_per_s: rate(2),
            received_bytes_per_s: rate(3),
            sent_bytes_per_s: rate(4),
            slow_requests_per_s: rate(5),
            read_latency: latency_since(&self.read_latency, &earlier.read_latency, 1.0),
            write_latency: latency_since(&self.write_latency, &earlier.write_latency, 1.0),
            fsync: latency_since(&self.fsync_time_us, &earlier.fsync_time_us, 1000.0),
        }
    }

    fn learners_since(&self, earlier: &CumulativeMetricsSample) -> Vec<LearnerLag> {
        let describe = |(lag, buckets): &(LearnerLag, Vec<u64>)| {
            let before = earlier.learners.get(&lag.id).map_or(&[][..], |(_, buckets)| buckets.as_slice());
            LearnerLag { ack_latency: latency_since(buckets, before, 1.0), ..*lag }
        };
        self.learners.values().map(describe).collect()
    }
}

/// Returns the distribution of the samples that a histogram has gained between two readings of its buckets.
fn latency_since(buckets: &[u64], earlier: &[u64], units_per_ms: f64) -> LatencyPercentiles {
    let earlier = earlier.iter().copied().chain(std::iter::repeat(0));
    let recent: Vec<u64> = buckets.iter().zip(earlier).map(|(now, then)| now.saturating_sub(then)).collect();
    let count: u64 = recent.iter().sum();
    let percentile = |percent: u64| nth_sample(&recent, (count * percent).div_ceil(100)) as f64 / units_per_ms;
    LatencyPercentiles { count, p50_ms: percentile(50), p99_ms: percentile(99), max_ms: percentile(100) }
}

fn history_point(
    context: &ServerContext,
    now: MonotonicAndWallTime,
    load: &MemberLoadStats,
    learners: &[LearnerLag],
) -> MemberLoadSample {
    MemberLoadSample {
        time_ms: now.wall_ms,
        reads_per_s: load.reads_per_s,
        writes_per_s: load.writes_per_s,
        watch_events_per_s: load.watch_events_per_s,
        bytes_per_s: (load.received_bytes_per_s + load.sent_bytes_per_s).round(),
        read_p99_ms: load.read_latency.p99_ms,
        write_p99_ms: load.write_latency.p99_ms,
        fsync_max_ms: load.fsync.max_ms.max(context.metrics.in_log_write.elapsed_ms(now.monotonic_ms) as f64),
        learner_lag_ms: learners.iter().map(|learner| learner.lag_ms).max().unwrap_or(0),
        outstanding_requests: context.outstanding.load(Ordering::Relaxed) as u64,
        connections: context.registry.len() as u64,
    }
}

/// Logs the slowest request of the last second, with its latency split into stages where they are known. Returns the
/// request's entry for the member report.
fn log_slow_request(context: &ServerContext, now: MonotonicAndWallTime, slow: SlowRequestSample) -> SlowRequest {
    let SlowRequestSample { request, zxid, received_ms, replied_ms } = slow;
    let total_ms = replied_ms - received_ms;
    let split = match (request.op, request.op.class()) {
        (OpCodeMetricGroup::Sync, _) => None,
        (_, Some(TrafficSamplingCategory::Write)) => {
            context.metrics.activity.timeline.split(zxid, received_ms, replied_ms, !context.config.is_distributed())
        }
        _ => Some(LatencyBreakdown { queue_ms: total_ms, ..LatencyBreakdown::default() }),
    };
    let (client, op, path) =
        (request.client.details(), request.op.name(), request.path.map(|it| it.path.into_string()));
    tracing::info!(
        op,
        path = path.as_deref(),
        total_ms,
        queue_ms = split.map(|split| split.queue_ms),
        fsync_ms = split.map(|split| split.fsync_ms),
        quorum_ms = split.map(|split| split.quorum_ms),
        apply_ms = split.map(|split| split.apply_ms),
        remote = %request.client.remote,
        identity = client.identity.as_deref(),
        "slow request"
    );
    let time_ms = now.wall_ms - now.monotonic_ms.saturating_sub(replied_ms) as i64;
    SlowRequest { time_ms, client, op: op.to_owned(), path, total_ms, split }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::telemetry::metrics::Histogram;

    #[test]
    fn latency_covers_only_the_samples_between_two_readings() {
        let histogram = Histogram::default();
        histogram.add_many(250, 1_000);
        let earlier = histogram.counts();
        (1..=200).for_each(|us| histogram.add(us));
        let expected = LatencyPercentiles { count: 200, p50_ms: 0.1, p99_ms: 0.198, max_ms: 0.2 };
        assert_eq!(latency_since(&histogram.counts(), &earlier, 1000.0), expected);
        assert_eq!(latency_since(&earlier, &earlier, 1000.0), LatencyPercentiles::default());
    }

    /// Regression test: the address of a hot path's writer was cached forever, even if the writer reconnected.
    #[test]
    fn address_of_a_writer_follows_its_reconnect() {
        let mut aggregator = ServerActivityAggregator::default();
        for (now_ms, actual, reported) in [(0, "a:1", "a:1"), (5000, "a:2", "a:1"), (WRITER_CACHE_MS, "a:2", "a:2")] {
            let client = ActivityReportClientInfo { address: Some(actual.to_owned()), ..session_only(7) };
            aggregator.find_writers(&BTreeSet::from([7]), now_ms, || BTreeMap::from([(7, client)]));
            assert_eq!(aggregator.writers[&7].address.as_deref(), Some(reported));
        }
    }
}
