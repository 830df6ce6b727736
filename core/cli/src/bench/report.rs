//! The results of a benchmark run, formatted as text or JSON.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::num::NonZeroU32;
use std::time::Duration;

use hdrhistogram::{CreationError, Histogram};
use serde_json::{Value, json};

use super::options::{BenchOptions, BenchWorkload};
use super::process::ResourceUsage;
use crate::text::count;

/// Upper bound of the latency histogram, in nanoseconds. Longer latencies are recorded as this value.
const MAX_LATENCY_NS: u64 = 60_000_000_000;

/// Creates a histogram for latencies in nanoseconds, with three significant digits.
pub(super) fn histogram() -> Result<Histogram<u64>, CreationError> {
    Histogram::new_with_bounds(1, MAX_LATENCY_NS, 3)
}

/// The results of one benchmark run.
pub struct BenchReport {
    workload: &'static str,
    hosts: String,
    pub(super) connections: u32,
    /// Requests in flight per connection. `None` if the workload does not pipeline requests.
    depth: Option<u32>,
    size: usize,
    elapsed: Duration,
    /// Number of operations that succeeded during the measurement window.
    pub(super) operations: u64,
    latencies: Histogram<u64>,
    /// Number of failed requests by error name, including failures during the warm-up and after the measurement.
    pub errors: BTreeMap<String, u64>,
    /// The server's CPU time during the measurement, and its memory use at the end.
    server: Option<ResourceUsage>,
    /// The target rate and backlog. Set only for an open loop.
    pub(super) open_loop: Option<OpenLoopRateAndBacklog>,
    /// The server's memory use before the run. Set only for `--znodes` and `--sessions`, which measure memory instead
    /// of running a workload.
    pub(super) memory_baseline: Option<BenchMemoryBaseline>,
    /// Longest interval in which no operation succeeded. `None` for `watch`, `--znodes` and `--sessions`.
    pub longest_pause: Option<Duration>,
}

/// The target rate of an open loop, and how far the server fell behind it.
pub(super) struct OpenLoopRateAndBacklog {
    /// Requests per second, across all connections.
    pub(super) rate: NonZeroU32,
    /// Number of requests that were due, but still unanswered, when the measurement ended.
    pub(super) late: u64,
}

/// The kind of object whose memory cost is measured, with the server's RSS before any were created, in KiB.
#[derive(Debug, Clone, Copy)]
pub(super) enum BenchMemoryBaseline {
    Znodes { rss_before_kib: Option<u64> },
    Sessions { rss_before_kib: Option<u64> },
}

impl BenchMemoryBaseline {
    fn rss_before_kib(self) -> Option<u64> {
        let (Self::Znodes { rss_before_kib } | Self::Sessions { rss_before_kib }) = self;
        rss_before_kib
    }

    fn noun(self) -> &'static str {
        match self {
            Self::Znodes { .. } => "znode",
            Self::Sessions { .. } => "session",
        }
    }
}

impl BenchReport {
    /// Creates a report with no operations or errors.
    pub(super) fn new(
        options: &BenchOptions,
        workload: &'static str,
        latencies: Histogram<u64>,
        elapsed: Duration,
        server: Option<ResourceUsage>,
    ) -> Self {
        Self {
            workload,
            hosts: options.connect.clone(),
            connections: options.connections,
            depth: options.has_depth().then(|| options.depth()),
            size: if options.workload == Some(BenchWorkload::Lock) { 0 } else { options.size },
            elapsed,
            operations: 0,
            latencies,
            errors: BTreeMap::new(),
            server,
            open_loop: None,
            memory_baseline: None,
            longest_pause: None,
        }
    }

    /// Merges in the latencies and errors of one connection.
    pub(super) fn add(&mut self, latencies: &Histogram<u64>, errors: BTreeMap<String, u64>) {
        // Cannot fail, because all histograms have the same bounds.
        let _ = self.latencies.add(latencies);
        for (name, count) in errors {
            *self.errors.entry(name).or_default() += count;
        }
    }

    /// Returns the throughput in operations per second.
    pub fn rate(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64().max(f64::EPSILON)
    }

    /// Returns the operations per second of server CPU time, or `None` if that time is unknown or too small to measure.
    fn ops_per_cpu_second(&self) -> Option<f64> {
        let cpu = self.server.as_ref()?.cpu.as_secs_f64();
        (cpu > 0.0).then(|| self.operations as f64 / cpu)
    }

    /// Returns the server's CPU time per operation by thread name, in microseconds, highest first. Omits threads with
    /// at most 1% of the total.
    fn micros_by_thread(&self) -> Vec<(&str, f64)> {
        let operations = self.operations.max(1) as f64;
        let threads = self.server.iter().flat_map(|server| &server.threads);
        let mut each: Vec<_> =
            threads.map(|(name, cpu)| (name.as_str(), cpu.as_secs_f64() * 1e6 / operations)).collect();
        let total: f64 = each.iter().map(|(_, micros)| micros).sum();
        each.retain(|(_, micros)| *micros > total / 100.0);
        each.sort_by(|one, other| other.1.total_cmp(&one.1));
        each
    }

    /// Returns the growth of the server's RSS per created znode or session, in bytes. `None` unless the run uses
    /// `--znodes` or `--sessions` and the server's memory use is known.
    fn bytes_per_item(&self) -> Option<f64> {
        let grown = self.server.as_ref()?.rss_kib.saturating_sub(self.memory_baseline?.rss_before_kib()?);
        Some(grown as f64 * 1024.0 / self.operations.max(1) as f64)
    }

    fn quantiles_ms(&self) -> [(&'static str, f64); 4] {
        let at = |quantile| self.latencies.value_at_quantile(quantile) as f64 / 1e6;
        [("p50", at(0.5)), ("p99", at(0.99)), ("p99.9", at(0.999)), ("max", self.latencies.max() as f64 / 1e6)]
    }

    /// Returns the metrics by which runs are compared, omitting any that are zero or were not measured. Names include
    /// the unit.
    pub fn metrics(&self) -> Vec<(&'static str, f64)> {
        let latency = |name, quantile| {
            let nanos = (!self.latencies.is_empty()).then(|| self.latencies.value_at_quantile(quantile));
            (name, nanos.map(|nanos| nanos as f64 / 1e6))
        };
        let bytes_per_item = match self.memory_baseline {
            Some(BenchMemoryBaseline::Sessions { .. }) => "server_bytes_per_session",
            _ => "server_bytes_per_znode",
        };
        let metrics = [
            ("ops_per_second", Some(self.rate())),
            latency("latency_p50_ms", 0.5),
            latency("latency_p99_ms", 0.99),
            ("ops_per_server_cpu_second", self.ops_per_cpu_second()),
            (bytes_per_item, self.bytes_per_item()),
        ];
        // Drop zero values, because runs are compared by the ratio of their metrics.
        metrics.into_iter().filter_map(|(name, value)| Some((name, value.filter(|value| *value > 0.0)?))).collect()
    }

    /// Formats the report as human-readable text.
    pub(super) fn text(&self) -> String {
        let mut out = self.headline();
        let seconds = self.elapsed.as_secs_f64();
        let _ = write!(out, "\n  operations  {} in {seconds:.1} s, {:.0} /s", self.operations, self.rate());
        if let Some(OpenLoopRateAndBacklog { rate, late }) = &self.open_loop {
            let _ = write!(out, " (target {rate} /s; {late} late at the end)");
        }
        if !self.latencies.is_empty() {
            let quantiles = self.quantiles_ms().map(|(name, ms)| format!("{name} {ms:.3} ms"));
            let _ = write!(out, "\n  latency     {}", quantiles.join("   "));
        }
        if let Some(pause) = self.longest_pause {
            let _ = write!(out, "\n  pause       {:.0} ms (longest time without a successful reply)", in_ms(pause));
        }
        let errors: Vec<_> = self.errors.iter().map(|(name, count)| format!("{count} {name}")).collect();
        let errors = if errors.is_empty() { "none".to_owned() } else { errors.join(", ") };
        let _ = write!(out, "\n  errors      {errors}");
        if let Some(server) = &self.server {
            let cpu = server.cpu.as_secs_f64();
            let _ = write!(out, "\n  server      CPU {cpu:.2} s ({:.2} cores)", cpu / seconds.max(f64::EPSILON));
            if let Some(ops) = self.ops_per_cpu_second() {
                let _ = write!(out, ", {ops:.0} operations per CPU-second");
            }
            let threads: Vec<_> =
                self.micros_by_thread().into_iter().map(|(name, micros)| format!("{name} {micros:.2} µs")).collect();
            if !threads.is_empty() {
                let _ = write!(out, "\n  threads     {} per operation", threads.join(", "));
            }
            let (rss, peak) = (server.rss_kib as f64 / 1024.0, server.peak_rss_kib as f64 / 1024.0);
            let _ = write!(out, "\n  memory      RSS {rss:.1} MiB, peak {peak:.1} MiB");
            if let (Some(bytes), Some(baseline)) = (self.bytes_per_item(), self.memory_baseline) {
                let _ = write!(out, ", {bytes:.0} bytes per {}", baseline.noun());
            }
        }
        out
    }

    fn headline(&self) -> String {
        let Self { workload, depth, .. } = self;
        let (connections, size) = (count(self.connections.into(), "connection"), count(self.size as u64, "byte"));
        match &self.memory_baseline {
            Some(BenchMemoryBaseline::Znodes { .. }) => {
                format!("fill: {} of {size}, {connections}", count(self.operations, "znode"))
            }
            Some(BenchMemoryBaseline::Sessions { .. }) => format!("sessions: {} idle", self.connections),
            None => match depth {
                Some(depth) => format!("{workload}: {connections} × depth {depth}, {size}"),
                None if *workload == BenchWorkload::Lock.name() => {
                    format!("{workload}: {connections} contending for one lock")
                }
                None => format!("{workload}: changes of {size}, watched by {connections}"),
            },
        }
    }

    /// Formats the report as JSON. Field names include the units.
    pub(super) fn json(&self) -> Value {
        let [p50, p99, p999, max] = self.quantiles_ms().map(|(_, ms)| ms);
        let latency = json!({ "p50": p50, "p99": p99, "p999": p999, "max": max });
        let bytes_per_item =
            |noun| self.memory_baseline.filter(|baseline| baseline.noun() == noun).and_then(|_| self.bytes_per_item());
        let server = self.server.as_ref().map(|server| {
            json!({
                "cpu_seconds": server.cpu.as_secs_f64(),
                "cpu_us_per_operation": self.micros_by_thread().into_iter().collect::<BTreeMap<_, _>>(),
                "ops_per_cpu_second": self.ops_per_cpu_second(),
                "rss_kib": server.rss_kib,
                "peak_rss_kib": server.peak_rss_kib,
                "rss_before_kib": self.memory_baseline.and_then(BenchMemoryBaseline::rss_before_kib),
                "bytes_per_znode": bytes_per_item("znode"),
                "bytes_per_session": bytes_per_item("session"),
            })
        });
        json!({
            "workload": self.workload,
            "connect": self.hosts,
            "connections": self.connections,
            "depth": self.depth,
            "size": self.size,
            "rate": self.open_loop.as_ref().map(|open_loop| open_loop.rate),
            "seconds": self.elapsed.as_secs_f64(),
            "operations": self.operations,
            "ops_per_second": self.rate(),
            "latency_ms": if self.latencies.is_empty() { Value::Null } else { latency },
            "longest_pause_ms": self.longest_pause.map(in_ms),
            "late": self.open_loop.as_ref().map(|open_loop| open_loop.late),
            "errors": self.errors,
            "server": server,
        })
    }
}

fn in_ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;
    use crate::text::parse_args;

    /// Regression test: `bench lock` printed the headline of `bench watch`.
    #[test]
    fn lock_has_its_own_headline() {
        let options: BenchOptions = parse_args(&["lock"]);
        let report = BenchReport::new(&options, "lock", Histogram::new(3).unwrap(), Duration::ZERO, None);
        assert_eq!(report.headline(), "lock: 32 connections contending for one lock");
    }
}
