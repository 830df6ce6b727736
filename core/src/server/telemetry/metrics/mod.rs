//! Server-wide metrics. [`crate::server::monitor`] exports them under ZooKeeper's names.

mod activity;
mod batch;
mod ensemble;
mod namespaces;
mod operation;
mod timeline;
mod values;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};

use crate::wire::WatchEventType;

pub(crate) use activity::{
    ActivitySampleBuffer, ConnectionActivityCounts, MAX_NAME_CHARS, ReplyOrWatchEventMetricsInput,
    RequestActivityMetrics, SampledClientIdentity, SampledRequestOrWatchEvent, SlowRequestSample,
};
pub(crate) use batch::ReplyBatchMetrics;
pub(crate) use ensemble::{EnsembleMetrics, ZabMetricsRecorder, ZabMetricsSample};
pub(crate) use namespaces::{MAX_NAMESPACES, OTHER_NAMESPACES, is_plain_namespace, namespace_of};
pub(crate) use operation::{OpCodeMetricGroup, ShortenedTelemetryPath, TrafficSamplingCategory};
#[cfg(feature = "admin")]
pub(crate) use values::bucket_of;
pub(crate) use values::{CounterMetric, Histogram, MetricSummaryValues, SummaryMetric, ThreadStallTimer, nth_sample};

/// The server's counters, measurements and gauges. `srst` resets them, with the exceptions listed at `reset`.
///
/// Times are in milliseconds unless named otherwise.
#[derive(Debug, Default)]
pub(crate) struct ServerMetrics {
    /// Requests, connect requests and four-letter words received.
    pub(crate) packets_received: CounterMetric,
    /// Replies, watch events and four-letter word responses sent.
    pub(crate) packets_sent: CounterMetric,
    pub(crate) bytes_received: CounterMetric,
    /// Bytes of replies, excluding length prefixes and ping replies.
    pub(crate) response_bytes: CounterMetric,
    /// Bytes of watch events, excluding length prefixes.
    pub(crate) watch_bytes: CounterMetric,
    pub(crate) connection_requests: CounterMetric,
    pub(crate) connections_rejected: CounterMetric,
    /// Connections that the client dropped without closing its session.
    pub(crate) connections_dropped: CounterMetric,
    pub(crate) sessionless_expired: CounterMetric,
    pub(crate) auth_failed: CounterMetric,
    /// Results of `ensemble` authentication: the name matched, did not match, or was not checked.
    pub(crate) ensemble_auth_success: CounterMetric,
    pub(crate) ensemble_auth_fail: CounterMetric,
    pub(crate) ensemble_auth_skip: CounterMetric,
    pub(crate) throttled_ops: CounterMetric,
    pub(crate) throttle_waits: CounterMetric,
    pub(crate) stale_requests: CounterMetric,
    pub(crate) stale_requests_dropped: CounterMetric,
    /// Replies to connections that were already closed.
    pub(crate) stale_replies: CounterMetric,
    pub(crate) large_requests_rejected: CounterMetric,
    pub(crate) replica_requests: CounterMetric,
    pub(crate) disk_entries: CounterMetric,
    /// Proposals that this member, as leader, held for a group commit past the end of their event-loop iteration.
    pub(crate) held_proposals: CounterMetric,
    /// Learner syncs by DIFF or TRUNC, and by SNAP.
    pub(crate) diffs_sent: CounterMetric,
    pub(crate) snapshots_sent: CounterMetric,
    /// Connections closed because the client did not read its queued output.
    pub(crate) slow_readers_closed: CounterMetric,
    /// Client TLS handshakes that failed, and ones that were aborted by the concurrency limit.
    pub(crate) tls_handshakes_failed: CounterMetric,
    pub(crate) tls_handshakes_exceeded: CounterMetric,
    pub(crate) response_sizes: MessageSizeStats,
    /// Sizes of the proposals that this member made as leader.
    pub(crate) proposal_sizes: MessageSizeStats,
    /// Monotonic time at which this member assumed its current role.
    pub(crate) role_since_ms: AtomicU64,
    /// Latency of all requests, from arrival to reply.
    pub(crate) latency: SummaryMetric,
    pub(crate) read_latency: Histogram,
    pub(crate) update_latency: Histogram,
    pub(crate) throttle_time: Histogram,
    pub(crate) token_deficit: Histogram,
    pub(crate) watchers_notified: WatchFanoutMetrics,
    pub(crate) replica_queue_size: Histogram,
    pub(crate) replica_queue_time: Histogram,
    pub(crate) replica_process_time: Histogram,
    pub(crate) disk_queue_size: Histogram,
    pub(crate) disk_queue_time: Histogram,
    pub(crate) disk_append_time: Histogram,
    pub(crate) disk_batch_size: Histogram,
    /// Time from the first append of a batch until the batch is durable.
    pub(crate) disk_flush_time: Histogram,
    /// `disk_flush_time` plus the time the batch spent in the queue.
    pub(crate) disk_queue_and_flush_time: Histogram,
    pub(crate) fsync_time: Histogram,
    pub(crate) fsync_time_us: Histogram,
    /// Number of fsyncs slower than `fsync.warningthresholdms`.
    pub(crate) slow_syncs: CounterMetric,
    /// 1 once a failure of the disk or of a thread is stopping the server. Never reset.
    pub(crate) unrecoverable_errors: CounterMetric,
    pub(crate) activity: RequestActivityMetrics,
    pub(crate) ensemble: EnsembleMetrics,
    pub(crate) backups: SnapshotAndRestoreFailureMetrics,
    pub(crate) scrub: ScrubMetrics,
    /// Duration of each event-loop iteration, and the work done in it, in the units of `Replica::work_done`.
    pub(crate) iteration_time: SummaryMetric,
    pub(crate) iteration_work: SummaryMetric,
    pub(crate) snapshot_time: Histogram,
    pub(crate) recovery_time: Histogram,
    pub(crate) recovered_txns: Histogram,
    /// Whether recovery found damaged or missing data. Never reset.
    pub(crate) startup_damage: AtomicBool,
    /// Gauge of the requests queued for the event loop. Never reset.
    pub(crate) replica_queue: AtomicUsize,
    /// Whether writes are paused for lack of disk space.
    pub(crate) disk_is_full: AtomicBool,
    /// The free bytes and the size of the snapshot or the log file system: the one with less than `ALERT_FREE_PERCENT`
    /// free or, if that is both or neither, the one with fewer free bytes. The size is 0 if it is unknown.
    pub(crate) disk_free_bytes: AtomicU64,
    pub(crate) disk_total_bytes: AtomicU64,
    /// The earliest expiry of the certificates in use, in seconds since the Unix epoch. 0 without TLS.
    pub(crate) certificate_expiry_s: AtomicU64,
    /// Number of times that files were purged because disk space was low.
    pub(crate) low_space_purges: CounterMetric,
    /// Gauge of the log entries queued for the disk thread.
    pub(crate) disk_queue: AtomicUsize,
    /// Stall timers for the current event-loop iteration and the current log write.
    pub(crate) in_iteration: ThreadStallTimer,
    pub(crate) in_log_write: ThreadStallTimer,
    /// Stall timer for the disk writer's other short operations, such as a file check or an epoch write.
    pub(crate) in_file_operation: ThreadStallTimer,
}

/// The results of scrubbing (the periodic verification of the data files) since startup. `srst` does not reset them.
#[derive(Debug, Default)]
pub(crate) struct ScrubMetrics {
    /// Completed passes over the data files that left no damage unrepaired.
    pub(crate) passes: CounterMetric,
    pub(crate) bytes: CounterMetric,
    pub(crate) damage_found: CounterMetric,
    pub(crate) repairs: CounterMetric,
    /// Whether damage has been found and not yet repaired.
    pub(crate) is_damaged: AtomicBool,
}

impl ServerMetrics {
    /// Returns `disk_free_bytes` and `disk_total_bytes`, if they are known.
    pub(crate) fn disk_space(&self) -> Option<(u64, u64)> {
        let total_bytes = self.disk_total_bytes.load(Ordering::Relaxed);
        (total_bytes > 0).then(|| (self.disk_free_bytes.load(Ordering::Relaxed), total_bytes))
    }

    /// Resets the metrics for `srst`. Gauges, the scrub results and `unrecoverable_errors` keep their values.
    pub(crate) fn reset(&self) {
        self.counters().into_iter().for_each(CounterMetric::reset);
        self.summaries().into_iter().for_each(SummaryMetric::reset);
        self.distributions().into_iter().for_each(Histogram::reset);
        self.activity.reset();
        self.ensemble.reset();
        self.response_sizes.reset();
        self.proposal_sizes.reset();
    }

    fn counters(&self) -> [&CounterMetric; 33] {
        [
            &self.packets_received,
            &self.packets_sent,
            &self.bytes_received,
            &self.response_bytes,
            &self.watch_bytes,
            &self.connection_requests,
            &self.connections_rejected,
            &self.connections_dropped,
            &self.sessionless_expired,
            &self.auth_failed,
            &self.ensemble_auth_success,
            &self.ensemble_auth_fail,
            &self.ensemble_auth_skip,
            &self.throttled_ops,
            &self.throttle_waits,
            &self.stale_requests,
            &self.stale_requests_dropped,
            &self.stale_replies,
            &self.large_requests_rejected,
            &self.replica_requests,
            &self.disk_entries,
            &self.held_proposals,
            &self.diffs_sent,
            &self.snapshots_sent,
            &self.slow_readers_closed,
            &self.low_space_purges,
            &self.slow_syncs,
            &self.backups.snapshots_failed,
            &self.backups.snapshots_limited,
            &self.backups.restores_failed,
            &self.backups.restores_limited,
            &self.tls_handshakes_failed,
            &self.tls_handshakes_exceeded,
        ]
    }

    fn summaries(&self) -> [&SummaryMetric; 3] {
        [&self.latency, &self.iteration_time, &self.iteration_work]
    }

    fn distributions(&self) -> [&Histogram; 22] {
        [
            &self.token_deficit,
            &self.watchers_notified.created,
            &self.watchers_notified.deleted,
            &self.watchers_notified.changed,
            &self.watchers_notified.children,
            &self.replica_queue_size,
            &self.replica_process_time,
            &self.disk_queue_size,
            &self.disk_append_time,
            &self.disk_batch_size,
            &self.fsync_time,
            &self.snapshot_time,
            &self.recovery_time,
            &self.recovered_txns,
            &self.fsync_time_us,
            &self.read_latency,
            &self.update_latency,
            &self.throttle_time,
            &self.replica_queue_time,
            &self.disk_queue_time,
            &self.disk_flush_time,
            &self.disk_queue_and_flush_time,
        ]
    }
}

/// Counts of HTTP snapshot and restore requests that failed or were rate limited.
#[derive(Debug, Default)]
pub(crate) struct SnapshotAndRestoreFailureMetrics {
    pub(crate) snapshots_failed: CounterMetric,
    pub(crate) snapshots_limited: CounterMetric,
    pub(crate) restores_failed: CounterMetric,
    pub(crate) restores_limited: CounterMetric,
}

/// The number of watchers notified per event, by event type.
#[derive(Debug, Default)]
pub(crate) struct WatchFanoutMetrics {
    pub(crate) created: Histogram,
    pub(crate) deleted: Histogram,
    pub(crate) changed: Histogram,
    pub(crate) children: Histogram,
}

impl WatchFanoutMetrics {
    pub(crate) fn add(&self, kind: WatchEventType, watchers: usize) {
        let summary = match kind {
            WatchEventType::NodeCreated => &self.created,
            WatchEventType::NodeDeleted => &self.deleted,
            WatchEventType::NodeDataChanged => &self.changed,
            WatchEventType::NodeChildrenChanged => &self.children,
            _ => return,
        };
        summary.add(watchers as u64);
    }
}

/// The last, minimum and maximum size of a kind of message, in bytes, excluding the length prefix. Each reads as -1
/// before the first sample.
#[derive(Debug)]
pub(crate) struct MessageSizeStats {
    last: AtomicI64,
    min: AtomicI64,
    max: AtomicI64,
}

impl Default for MessageSizeStats {
    fn default() -> Self {
        MessageSizeStats { last: AtomicI64::new(-1), min: AtomicI64::new(i64::MAX), max: AtomicI64::new(-1) }
    }
}

impl MessageSizeStats {
    pub(crate) fn add_one(&self, size: u64) {
        self.add(size, size, size);
    }

    fn add(&self, last: u64, min: u64, max: u64) {
        let [last, min, max] = [last, min, max].map(|size| i64::try_from(size).unwrap_or(i64::MAX));
        self.last.store(last, Ordering::Relaxed);
        self.min.fetch_min(min, Ordering::Relaxed);
        self.max.fetch_max(max, Ordering::Relaxed);
    }

    pub(crate) fn last(&self) -> i64 {
        self.last.load(Ordering::Relaxed)
    }

    pub(crate) fn min(&self) -> i64 {
        let min = self.min.load(Ordering::Relaxed);
        if min == i64::MAX { -1 } else { min }
    }

    pub(crate) fn max(&self) -> i64 {
        self.max.load(Ordering::Relaxed)
    }

    fn reset(&self) {
        self.last.store(-1, Ordering::Relaxed);
        self.min.store(i64::MAX, Ordering::Relaxed);
        self.max.store(-1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_clears_everything_except_gauges() {
        let metrics = ServerMetrics::default();
        metrics.counters().iter().for_each(|counter| counter.add(1));
        metrics.summaries().iter().for_each(|summary| summary.add(1));
        metrics.distributions().iter().for_each(|distribution| distribution.add(1));
        metrics.response_sizes.add(1, 1, 1);
        metrics.replica_queue.store(3, Ordering::Relaxed);
        metrics.reset();
        assert!(metrics.counters().iter().all(|counter| counter.get() == 0));
        assert!(metrics.summaries().iter().all(|summary| summary.read() == MetricSummaryValues::default()));
        assert!(
            metrics.distributions().iter().all(|distribution| distribution.read() == MetricSummaryValues::default())
        );
        let sizes = &metrics.response_sizes;
        assert_eq!((sizes.last(), sizes.min(), sizes.max()), (-1, -1, -1));
        assert_eq!(metrics.replica_queue.load(Ordering::Relaxed), 3);
    }

    #[test]
    fn watchers_are_counted_by_the_kind_of_event() {
        let counts = WatchFanoutMetrics::default();
        counts.add(WatchEventType::NodeCreated, 3);
        counts.add(WatchEventType::NodeChildrenChanged, 2);
        counts.add(WatchEventType::NodeChildrenChanged, 4);
        assert_eq!((counts.created.read().count, counts.created.read().sum), (1, 3));
        assert_eq!((counts.children.read().count, counts.children.read().sum), (2, 6));
        assert_eq!(counts.deleted.read().count + counts.changed.read().count, 0);
    }
}
