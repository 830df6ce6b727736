//! Metric primitives: counters, summaries, distributions with percentiles, and stall timers.

use std::sync::atomic::{AtomicU64, Ordering};

/// Values below this get one bucket each, so short latencies are exact to the millisecond.
const EXACT_BUCKETS: usize = 256;
/// Buckets per power of two above the exact range. This bounds the relative error of a percentile to 1/64.
const BUCKETS_PER_DOUBLING: usize = 64;
/// The exponent of the first power of two with shared buckets, and the number of doublings covered from there.
const FIRST_SHARED_EXPONENT: u32 = EXACT_BUCKETS.trailing_zeros();
const DOUBLINGS: usize = 24;

/// An atomic event counter.
#[derive(Debug, Default)]
pub(crate) struct CounterMetric(AtomicU64);

impl CounterMetric {
    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// The count, minimum, maximum and sum of a series of samples.
#[derive(Debug)]
pub(crate) struct SummaryMetric {
    count: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
    sum: AtomicU64,
}

/// The values of a `SummaryMetric` at one point in time. All fields are 0 if there are no samples.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct MetricSummaryValues {
    pub(crate) average: f64,
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) count: u64,
    pub(crate) sum: u64,
}

impl Default for SummaryMetric {
    fn default() -> Self {
        SummaryMetric {
            count: AtomicU64::new(0),
            min: AtomicU64::new(u64::MAX),
            max: AtomicU64::new(0),
            sum: AtomicU64::new(0),
        }
    }
}

impl SummaryMetric {
    pub(crate) fn add(&self, value: u64) {
        self.add_many(value, 1);
    }

    /// Records `value` `times` times.
    pub(crate) fn add_many(&self, value: u64, times: u64) {
        if times == 0 {
            return;
        }
        self.count.fetch_add(times, Ordering::Relaxed);
        self.sum.fetch_add(value.saturating_mul(times), Ordering::Relaxed);
        // A load is much cheaper than a read-modify-write, and few samples are new extremes.
        if value < self.min.load(Ordering::Relaxed) {
            self.min.fetch_min(value, Ordering::Relaxed);
        }
        if value > self.max.load(Ordering::Relaxed) {
            self.max.fetch_max(value, Ordering::Relaxed);
        }
    }

    pub(crate) fn read(&self) -> MetricSummaryValues {
        let (count, sum) = (self.count.load(Ordering::Relaxed), self.sum.load(Ordering::Relaxed));
        if count == 0 {
            return MetricSummaryValues::default();
        }
        MetricSummaryValues {
            // Round to four decimal places, as ZooKeeper does.
            average: (sum as f64 / count as f64 * 10_000.0).round() / 10_000.0,
            min: self.min.load(Ordering::Relaxed),
            max: self.max.load(Ordering::Relaxed),
            count,
            sum,
        }
    }

    pub(super) fn reset(&self) {
        for zero in [&self.count, &self.max, &self.sum] {
            zero.store(0, Ordering::Relaxed);
        }
        self.min.store(u64::MAX, Ordering::Relaxed);
    }
}

/// A summary with a histogram for computing percentiles.
#[derive(Debug)]
pub(crate) struct Histogram {
    summary: SummaryMetric,
    buckets: Box<[AtomicU64]>,
}

impl Default for Histogram {
    fn default() -> Self {
        let buckets = (0..EXACT_BUCKETS + DOUBLINGS * BUCKETS_PER_DOUBLING).map(|_| AtomicU64::new(0)).collect();
        Histogram { summary: SummaryMetric::default(), buckets }
    }
}

impl Histogram {
    pub(crate) fn add(&self, value: u64) {
        self.add_many(value, 1);
    }

    /// Records `value` `times` times.
    pub(crate) fn add_many(&self, value: u64, times: u64) {
        self.summary.add_many(value, times);
        if let Some(bucket) = self.buckets.get(bucket_of(value)) {
            bucket.fetch_add(times, Ordering::Relaxed);
        }
    }

    pub(crate) fn read(&self) -> MetricSummaryValues {
        self.summary.read()
    }

    /// Returns the sample count of each bucket, up to the bucket of the maximum.
    pub(crate) fn counts(&self) -> Vec<u64> {
        let used = self.buckets.iter().take(bucket_of(self.read().max) + 1);
        used.map(|bucket| bucket.load(Ordering::Relaxed)).collect()
    }

    /// Returns the values at the given quantiles, interpolated and rounded as in ZooKeeper. `quantiles` must be
    /// between 0 and 1.
    pub(crate) fn percentiles<const N: usize>(&self, quantiles: [f64; N]) -> [u64; N] {
        let counts = self.counts();
        let count: u64 = counts.iter().sum();
        quantiles.map(|quantile| {
            let position = quantile * (count + 1) as f64;
            let below = position.floor();
            let low = nth_sample(&counts, (below as u64).clamp(1, count.max(1))) as f64;
            let high = nth_sample(&counts, (below as u64 + 1).clamp(1, count.max(1))) as f64;
            (low + (position - below) * (high - low)).round() as u64
        })
    }

    pub(super) fn reset(&self) {
        self.summary.reset();
        for bucket in &self.buckets {
            bucket.store(0, Ordering::Relaxed);
        }
    }
}

/// Returns the `n`th smallest sample (1-based) in the bucket `counts`, rounded down to the lower bound of its bucket.
/// Returns 0 if there is no such sample.
pub(crate) fn nth_sample(counts: &[u64], n: u64) -> u64 {
    let mut seen = 0;
    let found = counts.iter().position(|count| {
        seen += count;
        seen >= n
    });
    found.map_or(0, bucket_lower_bound)
}

pub(crate) fn bucket_of(value: u64) -> usize {
    if value < EXACT_BUCKETS as u64 {
        return value as usize;
    }
    let power = value.ilog2();
    let within = (value >> (power - BUCKETS_PER_DOUBLING.trailing_zeros())) as usize - BUCKETS_PER_DOUBLING;
    let doubling = (power - FIRST_SHARED_EXPONENT) as usize;
    if doubling < DOUBLINGS {
        EXACT_BUCKETS + doubling * BUCKETS_PER_DOUBLING + within
    } else {
        EXACT_BUCKETS + DOUBLINGS * BUCKETS_PER_DOUBLING - 1
    }
}

/// Returns the lower bound of a bucket.
fn bucket_lower_bound(bucket: usize) -> u64 {
    let Some(shared) = bucket.checked_sub(EXACT_BUCKETS) else { return bucket as u64 };
    let (doubling, within) = (shared / BUCKETS_PER_DOUBLING, shared % BUCKETS_PER_DOUBLING);
    ((BUCKETS_PER_DOUBLING + within) as u64)
        << (FIRST_SHARED_EXPONENT as usize + doubling - BUCKETS_PER_DOUBLING.trailing_zeros() as usize)
}

/// Measures how long a thread has been working on its current task, so that other threads can detect a stall. Stores
/// the monotonic start time in milliseconds plus one, or 0 while idle.
#[derive(Debug, Default)]
pub(crate) struct ThreadStallTimer(AtomicU64);

impl ThreadStallTimer {
    pub(crate) fn begin(&self, now_ms: u64) {
        self.0.store(now_ms.saturating_add(1), Ordering::Relaxed);
    }

    pub(crate) fn end(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// Returns the milliseconds spent on the current task, or 0 if the thread is idle.
    pub(crate) fn elapsed_ms(&self, now_ms: u64) -> u64 {
        self.0.load(Ordering::Relaxed).checked_sub(1).map_or(0, |began_ms| now_ms.saturating_sub(began_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_distribution_reads_as_zero() {
        let distribution = Histogram::default();
        assert_eq!(distribution.read(), MetricSummaryValues::default());
        assert_eq!(distribution.percentiles([0.5, 0.999]), [0, 0]);
    }

    #[test]
    fn summary_rounds_to_four_places_and_resets() {
        let summary = SummaryMetric::default();
        for value in [5, 7, 13] {
            summary.add(value);
        }
        assert_eq!(summary.read(), MetricSummaryValues { average: 8.3333, min: 5, max: 13, count: 3, sum: 25 });
        summary.reset();
        assert_eq!(summary.read(), MetricSummaryValues::default());
        summary.add_many(2, 4);
        assert_eq!(summary.read(), MetricSummaryValues { average: 2.0, min: 2, max: 2, count: 4, sum: 8 });
    }

    /// The expected values were recorded from a ZooKeeper server with the same samples.
    #[test]
    fn percentiles_match_zookeeper() {
        for (values, expected) in
            [(&[5, 7, 13][..], [7, 13, 13, 13]), (&[1, 2], [2, 2, 2, 2]), (&[1, 4, 1], [1, 4, 4, 4])]
        {
            let distribution = Histogram::default();
            for value in values {
                distribution.add(*value);
            }
            assert_eq!(distribution.percentiles([0.5, 0.95, 0.99, 0.999]), expected, "{values:?}");
        }
    }

    #[test]
    fn bucket_error_is_at_most_one_in_64() {
        for value in [0, 255, 256, 257, 1000, 65_535, 1 << 31, (1 << 32) - 1] {
            let found = bucket_lower_bound(bucket_of(value));
            assert!(found <= value && value - found <= value / 64, "{value}: {found}");
        }
        assert_eq!(bucket_of(u64::MAX), EXACT_BUCKETS + DOUBLINGS * BUCKETS_PER_DOUBLING - 1);
    }
}
