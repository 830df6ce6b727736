//! Counts and samples the messages of client connections.
//!
//! A message that is not sampled costs a few additions and one random number. A sample takes a lock and copies the
//! path. The sampling rate follows the load, and aims at no more than `TARGET_SAMPLES` per second for each class of
//! messages (reads, writes, watch events and changes that fire watches). Under lighter load, every message is sampled.
//! The weight of a sample is the number of messages that it stands for.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use super::namespaces::SharedNamespaceMetricsMap;
use super::operation::{OpCodeMetricGroup, ShortenedTelemetryPath, TrafficSamplingCategory};
use super::timeline::WriteLatencyTracker;
use super::values::CounterMetric;
use crate::inspect::activity::{ActivityReportClientInfo, MemberReport};
use crate::nonpoison::Mutex;
use crate::state::auth;
use crate::wire::{Id, Zxid};

const OPERATIONS: usize = OpCodeMetricGroup::ALL.len();
const CLASSES: usize = TrafficSamplingCategory::Trigger as usize + 1;
/// The number of samples per second and class that the sampling rate aims not to exceed.
const TARGET_SAMPLES: u64 = 512;
/// After each `BURST_SAMPLES` samples of a class within one second, its sampling rate is divided by `2^BURST_SHIFT` at
/// once.
const BURST_SAMPLES: usize = 1024;
const BURST_SHIFT: u32 = 3;
const MAX_SHIFT: u32 = 30;
/// Limit on the buffered samples of a class. It is reached only if `take_samples` is no longer called.
const MAX_SAMPLES: usize = 12 * BURST_SAMPLES;
/// Above this size, the chance that a message is sampled grows with its size. A rare large message would otherwise make
/// the estimate of bytes erratic.
const LARGE_MESSAGE_BYTES: usize = 1024;
/// Limit on the length of an identity's name, in characters.
pub(crate) const MAX_NAME_CHARS: usize = 128;

/// The server-wide counters and samples from which heavy clients, hot paths and slow requests are found. The default
/// value has tracking disabled.
#[derive(Debug, Default)]
pub(crate) struct RequestActivityMetrics {
    settings: ActivitySamplingSettings,
    buffer: Mutex<ActivitySampleBuffer>,
    counts: [CounterMetric; OPERATIONS],
    latencies_ms: [CounterMetric; OPERATIONS],
    pub(crate) slow_requests: CounterMetric,
    pub(crate) namespaces: SharedNamespaceMetricsMap,
    pub(crate) timeline: WriteLatencyTracker,
    /// The parts of the report that are computed once per second, without any restriction by ACLs.
    published: Mutex<Arc<MemberReport>>,
}

/// The settings that are read for every message. They have their own cache line, so that the frequent writes to the
/// counters do not invalidate it.
#[derive(Debug, Default)]
#[repr(align(64))]
struct ActivitySamplingSettings {
    is_enabled: bool,
    /// The latency from which a request is slow. `u64::MAX` if the slow-request log is off.
    slow_threshold_ms: u64,
    /// For each class, one in `2^shift` small messages is sampled.
    shifts: [AtomicU32; CLASSES],
    /// The latency of [`ActivitySampleBuffer::slowest`], or 0.
    slowest_ms: AtomicU64,
}

/// The samples since the last call to [`RequestActivityMetrics::take_samples`].
#[derive(Debug, Default)]
pub(crate) struct ActivitySampleBuffer {
    pub(crate) messages: Vec<SampledRequestOrWatchEvent>,
    pub(crate) triggers: Vec<WatchTriggerSample>,
    pub(crate) slowest: Option<SlowRequestSample>,
    /// For each class, the number of samples, and an estimate of their number if every message were sampled.
    taken: [(usize, u64); CLASSES],
}

/// A sampled request with its reply, or a sampled watch event.
#[derive(Debug)]
pub(crate) struct SampledRequestOrWatchEvent {
    pub(crate) client: SampledClientIdentity,
    pub(crate) op: OpCodeMetricGroup,
    pub(crate) path: Option<ShortenedTelemetryPath>,
    pub(crate) bytes: u64,
    /// The number of messages that the sample stands for.
    pub(crate) weight: u64,
}

/// A sampled change that fired watches on this member.
#[derive(Debug)]
pub(crate) struct WatchTriggerSample {
    /// The session that made the change. It may be connected to another member.
    pub(crate) session: i64,
    pub(crate) path: ShortenedTelemetryPath,
    /// The number of watch events that the sample stands for.
    pub(crate) weight: u64,
}

/// A slow request, with monotonic times in milliseconds.
#[derive(Debug)]
pub(crate) struct SlowRequestSample {
    pub(crate) request: SampledRequestOrWatchEvent,
    /// The zxid in the reply.
    pub(crate) zxid: Zxid,
    pub(crate) received_ms: u64,
    pub(crate) replied_ms: u64,
}

/// The client that sent a sampled request or received a sampled watch event.
#[derive(Debug, Clone)]
pub(crate) struct SampledClientIdentity {
    pub(crate) session: i64,
    pub(crate) remote: SocketAddr,
    pub(crate) ids: Arc<[Id]>,
}

impl SampledClientIdentity {
    pub(crate) fn details(&self) -> ActivityReportClientInfo {
        let identity = match self.ids.iter().find(|id| !matches!(id.scheme.as_str(), "ip" | "super")) {
            Some(id) => format!("{}:{:.MAX_NAME_CHARS$}", id.scheme, auth::loggable_name(id)),
            None => format!("ip:{}", self.remote.ip()),
        };
        ActivityReportClientInfo {
            session: Some(format!("{:#x}", self.session)),
            address: Some(self.remote.to_string()),
            identity: Some(identity),
        }
    }
}

impl RequestActivityMetrics {
    /// Creates a tracker. A `slow_threshold_ms` of 0 turns off the slow-request log.
    pub(crate) fn new(is_enabled: bool, slow_threshold_ms: u32) -> Self {
        let slow_threshold_ms = if slow_threshold_ms == 0 { u64::MAX } else { slow_threshold_ms.into() };
        RequestActivityMetrics {
            settings: ActivitySamplingSettings { is_enabled, slow_threshold_ms, ..ActivitySamplingSettings::default() },
            ..RequestActivityMetrics::default()
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.settings.is_enabled
    }

    /// Returns the number of messages of `op`.
    pub(crate) fn count(&self, op: OpCodeMetricGroup) -> u64 {
        self.counts[op as usize].get()
    }

    /// Counts a watch event if tracking is off, because their total and their rate are reported in any case.
    pub(crate) fn count_untracked_watch_event(&self) {
        if !self.is_enabled() {
            self.counts[OpCodeMetricGroup::WatchEvent as usize].add(1);
        }
    }

    /// Returns the total latency of the requests of `op`, in milliseconds.
    #[cfg(feature = "admin")]
    pub(crate) fn latency_ms(&self, op: OpCodeMetricGroup) -> u64 {
        self.latencies_ms[op as usize].get()
    }

    /// Records that a write of `session` fired `watchers` watches on `path`.
    pub(crate) fn record_trigger(&self, session: i64, path: &str, watchers: usize) {
        if !self.is_enabled() || session == 0 {
            return;
        }
        if let Some(weight) = self.draw(TrafficSamplingCategory::Trigger, watchers / 2, fastrand::u32(..)) {
            let path = ShortenedTelemetryPath::new(path.as_bytes());
            if let Some(mut buffer) = self.admit(TrafficSamplingCategory::Trigger) {
                buffer.triggers.push(WatchTriggerSample { session, path, weight: weight * watchers as u64 });
            }
        }
    }

    /// Records that the log is durable up to `zxid` at the monotonic time `now_ms`.
    pub(crate) fn record_durable(&self, zxid: Zxid, now_ms: u64) {
        if self.is_enabled() {
            self.timeline.record_durable(zxid, now_ms);
        }
    }

    /// Takes the buffered samples, and adapts the sampling rates to their number. Call this once per second.
    pub(crate) fn take_samples(&self) -> ActivitySampleBuffer {
        let mut buffer = self.buffer.lock();
        for (shift, (_, unsampled)) in self.settings.shifts.iter().zip(buffer.taken) {
            let period = unsampled.div_ceil(TARGET_SAMPLES).next_power_of_two();
            shift.store(period.ilog2().min(MAX_SHIFT), Ordering::Relaxed);
        }
        self.settings.slowest_ms.store(0, Ordering::Relaxed);
        std::mem::take(&mut *buffer)
    }

    pub(crate) fn published(&self) -> Arc<MemberReport> {
        Arc::clone(&self.published.lock())
    }

    pub(crate) fn publish(&self, report: MemberReport) {
        *self.published.lock() = Arc::new(report);
    }

    pub(super) fn reset(&self) {
        self.counts.iter().chain(&self.latencies_ms).chain([&self.slow_requests]).for_each(CounterMetric::reset);
        self.namespaces.reset();
        self.timeline.reset_metrics();
    }

    /// Decides whether to sample a message, and returns the sample's weight if so. Each significant bit of `size`
    /// doubles the chance.
    #[inline]
    fn draw(&self, class: TrafficSamplingCategory, size: usize, random: u32) -> Option<u64> {
        let shift = self.settings.shifts[class as usize].load(Ordering::Relaxed);
        let shift = shift.saturating_sub(size.bit_width());
        (random.trailing_zeros() >= shift).then_some(1_u64 << shift)
    }

    /// Counts a sample of `class`, and returns the buffer unless it is full.
    fn admit(&self, class: TrafficSamplingCategory) -> Option<MutexGuard<'_, ActivitySampleBuffer>> {
        let mut buffer = self.buffer.lock();
        let shift = &self.settings.shifts[class as usize];
        let current = shift.load(Ordering::Relaxed);
        let (samples, unsampled) = &mut buffer.taken[class as usize];
        if *samples == MAX_SAMPLES {
            return None;
        }
        *samples += 1;
        *unsampled += 1_u64 << current;
        if samples.is_multiple_of(BURST_SAMPLES) {
            shift.store((current + BURST_SHIFT).min(MAX_SHIFT), Ordering::Relaxed);
        }
        Some(buffer)
    }

    #[cold]
    fn record_sample(
        &self,
        class: TrafficSamplingCategory,
        message: &ReplyOrWatchEventMetricsInput<'_>,
        client: SampledClientIdentity,
        weight: u64,
    ) {
        let sample = message.sample(client, weight);
        if let Some(mut buffer) = self.admit(class) {
            buffer.messages.push(sample);
        }
    }

    #[cold]
    fn record_slowest(
        &self,
        message: &ReplyOrWatchEventMetricsInput<'_>,
        client: SampledClientIdentity,
        latency_ms: u64,
    ) {
        let ReplyOrWatchEventMetricsInput { zxid, received_ms, replied_ms, .. } = *message;
        let sample = SlowRequestSample { request: message.sample(client, 1), zxid, received_ms, replied_ms };
        let mut buffer = self.buffer.lock();
        if self.settings.slowest_ms.fetch_max(latency_ms, Ordering::Relaxed) < latency_ms {
            buffer.slowest = Some(sample);
        }
    }
}

/// An answered request or a watch event. Times are monotonic, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplyOrWatchEventMetricsInput<'a> {
    pub(crate) op: OpCodeMetricGroup,
    /// The request without its header, or the frame of the event.
    pub(crate) record: &'a [u8],
    /// The size of the request and the reply, or of the event.
    pub(crate) bytes: usize,
    /// The zxid in the reply.
    pub(crate) zxid: Zxid,
    pub(crate) received_ms: u64,
    pub(crate) replied_ms: u64,
}

impl ReplyOrWatchEventMetricsInput<'_> {
    fn sample(&self, client: SampledClientIdentity, weight: u64) -> SampledRequestOrWatchEvent {
        SampledRequestOrWatchEvent {
            client,
            op: self.op,
            path: self.op.path_in(self.record),
            bytes: self.bytes as u64,
            weight,
        }
    }
}

/// The message counts of one connection since the last `flush`, which adds them to the [`RequestActivityMetrics`].
///
/// Each message is sampled independently of earlier ones, so an idle connection can drop this value after a `flush`
/// without biasing the samples.
#[derive(Debug, Default)]
pub(crate) struct ConnectionActivityCounts {
    random: fastrand::Rng,
    /// For each operation, the number of messages and their total latency in milliseconds.
    counts: [(u32, u32); OPERATIONS],
    /// One bit for each entry of `counts` that is in use.
    used: u32,
    slow_requests: u32,
}

const _: () = assert!(OPERATIONS <= u32::BITS as usize);

impl ConnectionActivityCounts {
    /// Counts `message`. Calls `client` only if the message is sampled or slow.
    #[inline]
    pub(crate) fn record(
        &mut self,
        tracker: &RequestActivityMetrics,
        message: &ReplyOrWatchEventMetricsInput<'_>,
        client: impl Fn() -> SampledClientIdentity,
    ) {
        let latency_ms = message.replied_ms.saturating_sub(message.received_ms);
        let (count, total_ms) = &mut self.counts[message.op as usize];
        *count += 1;
        *total_ms = total_ms.saturating_add(latency_ms as u32);
        self.used |= 1 << (message.op as u32);
        let Some(class) = message.op.class() else { return };
        if let Some(weight) = tracker.draw(class, message.bytes / LARGE_MESSAGE_BYTES, self.random.u32(..)) {
            tracker.record_sample(class, message, client(), weight);
        }
        if latency_ms >= tracker.settings.slow_threshold_ms {
            self.slow_requests += 1;
            if latency_ms > tracker.settings.slowest_ms.load(Ordering::Relaxed) {
                tracker.record_slowest(message, client(), latency_ms);
            }
        }
    }

    /// Adds the counts to `tracker` and resets them.
    pub(crate) fn flush(&mut self, tracker: &RequestActivityMetrics) {
        while self.used != 0 {
            let index = self.used.trailing_zeros() as usize;
            self.used &= self.used - 1;
            let (count, total_ms) = std::mem::take(&mut self.counts[index]);
            tracker.counts[index].add(count.into());
            if total_ms > 0 {
                tracker.latencies_ms[index].add(total_ms.into());
            }
        }
        if self.slow_requests > 0 {
            tracker.slow_requests.add(std::mem::take(&mut self.slow_requests).into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use OpCodeMetricGroup::{Create, Delete, Exists, GetChildren, GetData, Ping, SetData};

    fn client() -> SampledClientIdentity {
        SampledClientIdentity { session: 7, remote: SocketAddr::from(([10, 0, 0, 1], 9)), ids: Arc::new([]) }
    }

    fn message(op: OpCodeMetricGroup, bytes: usize, latency_ms: u64) -> ReplyOrWatchEventMetricsInput<'static> {
        ReplyOrWatchEventMetricsInput {
            op,
            record: &[],
            bytes,
            zxid: Zxid::ZERO,
            received_ms: 0,
            replied_ms: latency_ms,
        }
    }

    fn seeded() -> ConnectionActivityCounts {
        ConnectionActivityCounts { random: fastrand::Rng::with_seed(1), ..ConnectionActivityCounts::default() }
    }

    /// Returns the number of samples of `op`, and their total weight.
    fn totals(samples: &ActivitySampleBuffer, op: OpCodeMetricGroup) -> (usize, u64) {
        let of_op = || samples.messages.iter().filter(|sample| sample.op == op);
        (of_op().count(), of_op().map(|sample| sample.weight).sum())
    }

    #[test]
    fn sampling_follows_the_rate_and_is_exact_for_rare_and_large_messages() {
        let (tracker, mut batch) = (RequestActivityMetrics::new(true, 0), seeded());
        for max_samples in [4 * BURST_SAMPLES, 600, 600] {
            for read in 0..200_000 {
                batch.record(&tracker, &message(GetData, 100, 0), client);
                if read % 2_000 == 0 {
                    batch.record(&tracker, &message(SetData, 100, 0), client);
                    batch.record(&tracker, &message(GetChildren, 1 << 20, 0), client);
                }
            }
            let samples = tracker.take_samples();
            let (count, weight) = totals(&samples, GetData);
            assert!(count <= max_samples && weight.abs_diff(200_000) < 40_000, "{count} samples weigh {weight}");
            assert_eq!([SetData, GetChildren].map(|op| totals(&samples, op)), [(100, 100); 2]);
        }
        batch.flush(&tracker);
        assert_eq!((tracker.count(GetData), tracker.count(SetData)), (600_000, 300));

        tracker.take_samples();
        (0..500).for_each(|_| batch.record(&tracker, &message(GetData, 100, 0), client));
        assert_eq!(totals(&tracker.take_samples(), GetData), (500, 500), "exact again after a quiet second");
    }

    #[test]
    fn a_new_batch_for_each_message_does_not_bias_the_estimate() {
        let tracker = RequestActivityMetrics::new(true, 0);
        tracker.settings.shifts[TrafficSamplingCategory::Read as usize].store(7, Ordering::Relaxed);
        for _ in 0..100_000 {
            ConnectionActivityCounts::default().record(&tracker, &message(Exists, 10, 0), client);
        }
        // The tolerance is more than eight standard deviations.
        let (_, weight) = totals(&tracker.take_samples(), Exists);
        assert!(weight.abs_diff(100_000) < 30_000, "{weight}");
    }

    #[test]
    fn all_slow_requests_are_counted_and_the_slowest_is_kept() {
        let (tracker, mut batch) = (RequestActivityMetrics::new(true, 100), seeded());
        for (op, latency_ms) in [(Create, 99), (Delete, 300), (Create, 100), (Ping, 400)] {
            batch.record(&tracker, &message(op, 10, latency_ms), client);
        }
        batch.flush(&tracker);
        let slowest = || tracker.take_samples().slowest.map(|slow| (slow.request.op, slow.replied_ms));
        assert_eq!((tracker.slow_requests.get(), slowest(), slowest()), (2, Some((Delete, 300)), None));
    }

    #[test]
    fn identity_is_the_first_login_without_its_secret() {
        let identity =
            |ids: &[Id]| SampledClientIdentity { ids: ids.into(), ..client() }.details().identity.unwrap_or_default();
        let ip = Id::new("ip", "10.0.0.1");
        assert_eq!(identity(std::slice::from_ref(&ip)), "ip:10.0.0.1");
        assert_eq!(identity(&[ip, Id::new("digest", "app:hash"), Id::new("sasl", "b")]), "digest:app");
        assert_eq!(identity(&[Id::new("x509", "n".repeat(5_000))]).len(), 5 + MAX_NAME_CHARS);
    }
}
