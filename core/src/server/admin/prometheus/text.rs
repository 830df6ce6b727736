//! Encoder for the Prometheus text exposition format, version 0.0.4.

use std::fmt::{Arguments, Display, Write};

use crate::server::telemetry::metrics::{Histogram, MetricSummaryValues, bucket_of, nth_sample};

/// Upper bounds of the histogram buckets, in microseconds.
const BOUNDS_US: [u64; 18] = [
    100,
    250,
    500,
    1_000,
    2_000,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    30_000_000,
    120_000_000,
];

#[derive(Default)]
pub(super) struct PrometheusEncoder(String);

impl PrometheusEncoder {
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.line(format_args!("{name} {value}"));
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "counter", help);
        self.line(format_args!("{name} {value}"));
    }

    /// Writes a gauge or a counter with one series per value of `label`. The label values must need no escaping.
    pub(super) fn labelled(
        &mut self,
        (name, kind, label): (&str, &str, &str),
        help: &str,
        series: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        self.family(name, kind, help);
        for (key, value) in series {
            self.line(format_args!("{name}{{{label}=\"{key}\"}} {value}"));
        }
    }

    pub(super) fn version(&mut self, name: &str, version: &str) {
        self.family(name, "gauge", "Always 1; the label has the version.");
        self.line(format_args!("{name}{{version=\"{version}\"}} 1"));
    }

    /// Writes a summary. Quantiles are computed from the bucket counts in `recent`, and are NaN if it has no samples.
    pub(super) fn summary(&mut self, name: &str, quantiles: &[f64], recent: &[u64], all: MetricSummaryValues) {
        self.family(name, "summary", name);
        self.summary_series(name, None, quantiles, recent, all);
    }

    /// Writes one series of a summary. Call `family` first, to write the `HELP` and `TYPE` lines. `key` is the value of
    /// the `key` label, and must need no escaping.
    pub(super) fn summary_series(
        &mut self,
        name: &str,
        key: Option<&str>,
        quantiles: &[f64],
        recent: &[u64],
        all: MetricSummaryValues,
    ) {
        let (first, only) = key.map_or_default(|key| (format!("key=\"{key}\","), format!("{{key=\"{key}\"}}")));
        let count: u64 = recent.iter().sum();
        for quantile in quantiles {
            let value =
                if count == 0 { f64::NAN } else { nth_sample(recent, (quantile * count as f64).ceil() as u64) as f64 };
            self.line(format_args!("{name}{{{first}quantile=\"{quantile}\"}} {value}"));
        }
        self.line(format_args!("{name}_count{only} {}\n{name}_sum{only} {}", all.count, all.sum));
    }

    /// Writes a histogram in seconds from samples measured in units of `unit_us` microseconds. Buckets finer than that
    /// unit are omitted.
    pub(super) fn histogram(&mut self, name: &str, help: &str, samples: &Histogram, unit_us: u64) {
        self.family(name, "histogram", help);
        let counts = samples.counts();
        for bound_us in BOUNDS_US.into_iter().filter(|bound_us| *bound_us >= unit_us) {
            let within: u64 = counts.iter().take(bucket_of(bound_us / unit_us) + 1).sum();
            self.line(format_args!("{name}_bucket{{le=\"{}\"}} {within}", bound_us as f64 / 1e6));
        }
        let (count, sum) = (counts.iter().sum::<u64>(), samples.read().sum as f64 * unit_us as f64 / 1e6);
        self.line(format_args!("{name}_bucket{{le=\"+Inf\"}} {count}\n{name}_count {count}\n{name}_sum {sum}"));
    }

    pub(super) fn finish(self) -> String {
        self.0
    }

    pub(super) fn family(&mut self, name: &str, kind: &str, help: &str) {
        self.line(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}"));
    }

    fn line(&mut self, line: Arguments<'_>) {
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.0, "{line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_become_quantiles_and_buckets_of_seconds() {
        let (samples, mut text) = (Histogram::default(), PrometheusEncoder::default());
        (1..=100).for_each(|ms| samples.add(ms));
        text.summary("s", &[0.5, 0.99], &samples.counts(), samples.read());
        text.summary("idle", &[0.5], &[], samples.read());
        text.histogram("h", "", &samples, 1000);
        let text = text.finish();
        for line in [
            r#"s{quantile="0.5"} 50"#,
            r#"s{quantile="0.99"} 99"#,
            "s_sum 5050",
            r#"idle{quantile="0.5"} NaN"#,
            r#"h_bucket{le="0.025"} 25"#,
            r#"h_bucket{le="+Inf"} 100"#,
            "h_sum 5.05",
        ] {
            assert!(text.lines().any(|written| written == line), "{line} in {text}");
        }
        assert!(!text.contains("0.0005"), "{text}");
    }
}
