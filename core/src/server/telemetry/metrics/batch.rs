//! Per-connection metric buffering. Values are collected without atomics and added to the server metrics once per
//! batch.

use super::{Histogram, ServerMetrics};

/// A run of equal latency samples, stored as a value and a count.
#[derive(Debug, Default)]
struct RepeatedLatencySample {
    value: u64,
    times: u64,
}

impl RepeatedLatencySample {
    fn add(&mut self, value: u64, metrics: &ServerMetrics, into: &Histogram) {
        if value != self.value {
            self.flush(metrics, into);
            self.value = value;
        }
        self.times += 1;
    }

    fn flush(&mut self, metrics: &ServerMetrics, into: &Histogram) {
        let times = std::mem::take(&mut self.times);
        if times > 0 {
            metrics.latency.add_many(self.value, times);
            into.add_many(self.value, times);
        }
    }
}

/// Metrics for one batch of replies on a connection.
#[derive(Debug, Default)]
pub(crate) struct ReplyBatchMetrics {
    reads: RepeatedLatencySample,
    updates: RepeatedLatencySample,
    sent: u64,
    response_bytes: u64,
    /// The last, minimum and maximum reply size.
    sizes: Option<(u64, u64, u64)>,
}

impl ReplyBatchMetrics {
    /// Records the latency of a read.
    pub(crate) fn read(&mut self, metrics: &ServerMetrics, latency_ms: u64) {
        self.reads.add(latency_ms, metrics, &metrics.read_latency);
    }

    /// Records the latency of a request that goes through the transaction log.
    pub(crate) fn update(&mut self, metrics: &ServerMetrics, latency_ms: u64) {
        self.updates.add(latency_ms, metrics, &metrics.update_latency);
    }

    /// Records a reply of `bytes` bytes, excluding the length prefix. As in ZooKeeper, pings do not count toward
    /// `response_bytes`.
    pub(crate) fn reply(&mut self, bytes: u64, is_ping: bool) {
        self.sent += 1;
        self.response_bytes += if is_ping { 0 } else { bytes };
        let (_, min, max) = self.sizes.unwrap_or((bytes, bytes, bytes));
        self.sizes = Some((bytes, min.min(bytes), max.max(bytes)));
    }

    /// Records sent packets that are not replies.
    pub(crate) fn packets(&mut self, packets: u64) {
        self.sent += packets;
    }

    /// Adds the buffered values to `metrics` and resets the buffer.
    pub(crate) fn flush(&mut self, metrics: &ServerMetrics) {
        self.reads.flush(metrics, &metrics.read_latency);
        self.updates.flush(metrics, &metrics.update_latency);
        if let Some((last, min, max)) = self.sizes.take() {
            metrics.response_sizes.add(last, min, max);
        }
        metrics.packets_sent.add(std::mem::take(&mut self.sent));
        metrics.response_bytes.add(std::mem::take(&mut self.response_bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushed_batch_equals_individual_updates() {
        let (metrics, mut batch) = (ServerMetrics::default(), ReplyBatchMetrics::default());
        for (bytes, latency_ms) in [(20, 0), (16, 0), (90, 3)] {
            batch.read(&metrics, latency_ms);
            batch.reply(bytes, bytes == 16);
        }
        batch.update(&metrics, 7);
        batch.packets(2);
        batch.flush(&metrics);
        batch.flush(&metrics);
        assert_eq!((metrics.packets_sent.get(), metrics.response_bytes.get()), (5, 110));
        assert_eq!((metrics.read_latency.read().count, metrics.read_latency.read().sum), (3, 3));
        assert_eq!((metrics.latency.read().count, metrics.latency.read().max), (4, 7));
        let sizes = &metrics.response_sizes;
        assert_eq!((sizes.last(), sizes.min(), sizes.max()), (90, 16, 90));
    }
}
