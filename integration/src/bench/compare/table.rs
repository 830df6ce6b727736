//! Collects the metrics of all rounds and summarizes them as medians and per-round ratios.

use std::fmt::Write;

use menagerie::bench::BenchReport;
use serde_json::{Value, json};

use super::workloads::NamedBenchWorkload;
use crate::bench::stats::median;

/// Labels of the compared servers. The third server is optional.
pub(super) const SIDES: [&str; 3] = ["a", "b", "c"];

/// The result of one workload on one server.
pub(super) struct BenchWorkloadResult {
    /// Operations per second.
    pub(super) rate: f64,
    pub(super) metrics: Vec<(&'static str, f64)>,
    /// Number of requests that failed unexpectedly.
    pub(super) errors: u64,
}

impl From<BenchReport> for BenchWorkloadResult {
    fn from(report: BenchReport) -> Self {
        Self { rate: report.rate(), metrics: report.metrics(), errors: report.errors.values().sum() }
    }
}

/// The results of a comparison, by workload and metric.
pub(super) struct BenchComparisonTable {
    targets: Vec<String>,
    workloads: Vec<BenchComparisonTableSection>,
    /// Number of failed requests per server, summed over all rounds.
    errors: Vec<u64>,
}

struct BenchComparisonTableSection {
    workload: String,
    rows: Vec<BenchMetricComparisonRow>,
}

/// One metric of one workload, with the values of servers a and b for each round.
struct BenchMetricComparisonRow {
    name: &'static str,
    pairs: Vec<[f64; 2]>,
    /// The values of the optional third server (c), one for each round in which it reported this metric.
    third: Vec<f64>,
}

impl BenchComparisonTable {
    /// Creates a table for the given servers and workloads, without any results.
    pub(super) fn new(targets: &[&String], workloads: &[NamedBenchWorkload]) -> Self {
        let section = |workload: &NamedBenchWorkload| BenchComparisonTableSection {
            workload: workload.name.clone(),
            rows: vec![],
        };
        let workloads = workloads.iter().map(section).collect();
        Self { targets: targets.iter().copied().cloned().collect(), workloads, errors: vec![0; targets.len()] }
    }

    /// Adds one round of results for the workload at index `workload`. `measurements` has one entry per server. Skips a
    /// metric unless both servers a and b reported it.
    pub(super) fn add(&mut self, workload: usize, measurements: &[BenchWorkloadResult]) {
        for (errors, measurement) in self.errors.iter_mut().zip(measurements) {
            *errors += measurement.errors;
        }
        let [a, b, c] = [0, 1, 2].map(|side| measurements.get(side).map_or_default(|it| it.metrics.clone()));
        let rows = &mut self.workloads[workload].rows;
        for (name, a) in a {
            let find = |metrics: &[(&str, f64)]| metrics.iter().find(|it| it.0 == name).map(|it| it.1);
            let Some(b) = find(&b) else { continue };
            let index = rows.iter().position(|row| row.name == name).unwrap_or_else(|| {
                rows.push(BenchMetricComparisonRow { name, pairs: Vec::new(), third: Vec::new() });
                rows.len() - 1
            });
            rows[index].pairs.push([a, b]);
            rows[index].third.extend(find(&c));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.workloads.iter().all(|workload| workload.rows.is_empty())
    }

    pub(super) fn has_errors(&self) -> bool {
        self.errors.iter().any(|errors| *errors > 0)
    }

    /// Formats the table as human-readable text.
    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        for (side, target) in SIDES.iter().zip(&self.targets) {
            let _ = writeln!(out, "{side}  {target}");
        }
        let _ = writeln!(out, "\n{:<34}{:>13}{:>13}{:>8}   min – max", "medians", "a", "b", "b/a");
        for BenchComparisonTableSection { workload, rows } in
            self.workloads.iter().filter(|workload| !workload.rows.is_empty())
        {
            let _ = writeln!(out, "{workload}");
            for row in rows {
                let [a, b] = row.medians().map(format_value);
                let [min, ratio, max] = row.ratios();
                let name = row.name.replace('_', " ");
                let c = row.third().map_or_default(|c| format!("   c {}", format_value(c)));
                let _ = writeln!(out, "  {name:<32}{a:>13}{b:>13}{ratio:>8.2}   {min:.2} – {max:.2}{c}");
            }
        }
        let rounds =
            self.workloads.iter().flat_map(|workload| &workload.rows).map(|row| row.pairs.len()).max().unwrap_or(0);
        let errors: Vec<_> = SIDES.iter().zip(&self.errors).map(|(side, errors)| format!("{side} {errors}")).collect();
        let _ =
            write!(out, "{rounds} rounds; b/a is the median per-round ratio. Failed requests: {}", errors.join(", "));
        out
    }

    /// Formats the table as JSON, with the values of every round as well as the summary.
    pub(super) fn json(&self) -> Value {
        let row = |row: &BenchMetricComparisonRow| {
            let side = |side: usize| row.pairs.iter().map(|pair| pair[side]).collect::<Vec<_>>();
            let ([median_a, median_b], [min, ratio, max]) = (row.medians(), row.ratios());
            json!({
                "metric": row.name, "a": side(0), "b": side(1), "median_a": median_a, "median_b": median_b,
                "ratio": ratio, "min_ratio": min, "max_ratio": max, "c": row.third, "median_c": row.third(),
            })
        };
        let workloads = self.workloads.iter().map(|BenchComparisonTableSection { workload, rows }| {
            json!({ "workload": workload, "metrics": rows.iter().map(row).collect::<Vec<_>>() })
        });
        let mut all = json!({ "workloads": workloads.collect::<Vec<_>>(), "errors": {} });
        for ((side, target), errors) in SIDES.iter().zip(&self.targets).zip(&self.errors) {
            all[side] = json!(target);
            all["errors"][side] = json!(errors);
        }
        all
    }
}

impl BenchMetricComparisonRow {
    fn medians(&self) -> [f64; 2] {
        [0, 1].map(|side| median(self.pairs.iter().map(|pair| pair[side]).collect()))
    }

    /// Returns the median of server c, if it has any values.
    fn third(&self) -> Option<f64> {
        (!self.third.is_empty()).then(|| median(self.third.clone()))
    }

    /// Returns the minimum, median and maximum of the per-round ratios b/a.
    fn ratios(&self) -> [f64; 3] {
        let ratios: Vec<f64> = self.pairs.iter().map(|[a, b]| b / a).collect();
        let min = ratios.iter().copied().fold(f64::INFINITY, f64::min);
        let max = ratios.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        [min, median(ratios), max]
    }
}

/// Formats a value with three decimals, or with none from 100 upwards.
fn format_value(value: f64) -> String {
    let digits = if value >= 100.0 { 0 } else { 3 };
    format!("{value:.digits$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_computed_per_round() {
        // In the second round the machine was busy, which slowed both servers.
        let row = BenchMetricComparisonRow {
            name: "ops_per_second",
            pairs: vec![[100.0, 200.0], [10.0, 20.0], [90.0, 270.0]],
            third: Vec::new(),
        };
        assert_eq!((row.medians(), row.ratios()), ([90.0, 200.0], [2.0, 2.0, 3.0]));
    }

    #[test]
    fn median_of_even_count_is_the_midpoint() {
        assert!((median(vec![4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < f64::EPSILON);
    }
}
