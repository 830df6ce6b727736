//! Traffic by namespace, which is a child of the root with its subtree. The number of namespaces is bounded.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::operation::TrafficSamplingCategory;
use super::values::{CounterMetric, Histogram};
use crate::nonpoison::Mutex;

/// The name under which all namespaces without their own entry are counted.
pub(crate) const OTHER_NAMESPACES: &str = "_other";
/// Limit on the namespaces that have their own entry.
pub(crate) const MAX_NAMESPACES: usize = 50;
const MAX_NAME_BYTES: usize = 64;
/// The entry of a namespace is removed after this time without traffic.
const IDLE_TIMEOUT_MS: u64 = 10 * 60_000;

/// The traffic of one namespace. The histograms hold the size of each request with its reply, in bytes.
#[derive(Debug, Default)]
pub(crate) struct NamespaceMetrics {
    pub(crate) reads: Histogram,
    pub(crate) writes: Histogram,
    pub(crate) watch_events: CounterMetric,
}

/// The metrics of each namespace, with the monotonic time of its last traffic in milliseconds.
type NamespaceMetricsMap = BTreeMap<String, (Arc<NamespaceMetrics>, u64)>;

#[derive(Debug, Default)]
pub(crate) struct SharedNamespaceMetricsMap(Mutex<NamespaceMetricsMap>);

impl SharedNamespaceMetricsMap {
    /// Records `weight` messages of `bytes` bytes in the namespace `name`. A new namespace gets its own entry if the
    /// table has room and `may_name` returns true. Otherwise it is counted under `OTHER_NAMESPACES`.
    pub(crate) fn record(
        &self,
        name: &str,
        (class, bytes, weight): (TrafficSamplingCategory, u64, u64),
        now_ms: u64,
        may_name: impl Fn(&str) -> bool,
    ) {
        let mut entries = self.0.lock();
        let named = entries.len() - usize::from(entries.contains_key(OTHER_NAMESPACES));
        let has_entry = entries.contains_key(name) || (named < MAX_NAMESPACES && may_name(name));
        let (metrics, used_ms) = entries.entry(if has_entry { name } else { OTHER_NAMESPACES }.to_owned()).or_default();
        *used_ms = now_ms;
        match class {
            TrafficSamplingCategory::Read => metrics.reads.add_many(bytes, weight),
            TrafficSamplingCategory::Write => metrics.writes.add_many(bytes, weight),
            TrafficSamplingCategory::Event | TrafficSamplingCategory::Trigger => metrics.watch_events.add(weight),
        }
    }

    /// Removes the entries of namespaces that are idle, or for which `may_name` has become false. Always keeps
    /// [`OTHER_NAMESPACES`].
    pub(crate) fn expire(&self, now_ms: u64, may_name: impl Fn(&str) -> bool) {
        self.0.lock().retain(|name, (_, used_ms)| {
            name == OTHER_NAMESPACES || (now_ms < *used_ms + IDLE_TIMEOUT_MS && may_name(name))
        });
    }

    /// Returns the entries, sorted by name.
    pub(crate) fn all(&self) -> Vec<(String, Arc<NamespaceMetrics>)> {
        self.0.lock().iter().map(|(name, (metrics, _))| (name.clone(), Arc::clone(metrics))).collect()
    }

    pub(super) fn reset(&self) {
        self.0.lock().clear();
    }
}

/// Returns the namespace of `path`, or `None` for the root.
pub(crate) fn namespace_of(path: &str) -> Option<&str> {
    path.split('/').nth(1).filter(|name| !name.is_empty())
}

/// Returns whether `name` has at most `MAX_NAME_BYTES` and needs no escaping, as a part of a name in `mntr` or as a
/// Prometheus label.
pub(crate) fn is_plain_namespace(name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_beyond_the_limit_share_an_entry_until_others_expire() {
        let table = SharedNamespaceMetricsMap::default();
        let reads =
            |wanted: &str| table.all().iter().find(|(name, _)| name == wanted).map(|(_, it)| it.reads.read().count);
        table.record("hidden", (TrafficSamplingCategory::Read, 10, 2), 0, |_| false);
        for name in 0..1_000 {
            table.record(&format!("n{name}"), (TrafficSamplingCategory::Read, 10, 2), 0, |_| true);
        }
        assert_eq!(table.all().len(), MAX_NAMESPACES + 1);
        assert_eq!((reads("n49"), reads(OTHER_NAMESPACES)), (Some(2), Some(1_902)));

        table.record("n1", (TrafficSamplingCategory::Read, 10, 1), 1, |_| true);
        table.record("n2", (TrafficSamplingCategory::Read, 10, 1), 1, |_| true);
        table.expire(IDLE_TIMEOUT_MS, |name| name != "n2");
        table.record("n999", (TrafficSamplingCategory::Read, 10, 1), IDLE_TIMEOUT_MS, |_| true);
        assert_eq!(table.all().into_iter().map(|(name, _)| name).collect::<Vec<_>>(), [OTHER_NAMESPACES, "n1", "n999"]);
    }
}
