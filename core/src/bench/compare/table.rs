//! The figures of all rounds, and what they say together: medians, and the ratios of the rounds.

use std::fmt::Write;

use serde_json::{Value, json};

use super::loads::Named;
use crate::bench::report::Report;

/// What the servers are called. The third may be missing.
pub(super) const SIDES: [&str; 3] = ["a", "b", "c"];

/// What the servers did with the same loads.
pub(super) struct Table {
    subjects: Vec<String>,
    loads: Vec<Rows>,
    /// Requests that failed, of all rounds.
    errors: Vec<u64>,
}

struct Rows {
    load: String,
    rows: Vec<Row>,
}

/// One figure of one load: a pair for each round.
struct Row {
    name: &'static str,
    pairs: Vec<[f64; 2]>,
    /// Those of the third server, where it has this figure.
    third: Vec<f64>,
}

impl Table {
    /// A table without a round.
    pub(super) fn new(subjects: &[&String], loads: &[Named]) -> Self {
        let loads = loads.iter().map(|load| Rows { load: load.name.clone(), rows: Vec::new() }).collect();
        Self { subjects: subjects.iter().copied().cloned().collect(), loads, errors: vec![0; subjects.len()] }
    }

    /// Adds a round of the load of this number. Figures that only one of a and b has are left out.
    pub(super) fn add(&mut self, load: usize, reports: &[Report]) {
        for (errors, report) in self.errors.iter_mut().zip(reports) {
            // Who loses the leader is told that requests were lost: that is no failure of the measurement.
            if !report.loses_leader {
                *errors += report.errors.values().sum::<u64>();
            }
        }
        let [a, b, c] = [0, 1, 2].map(|side| reports.get(side).map(Report::figures).unwrap_or_default());
        let rows = &mut self.loads[load].rows;
        for (name, a) in a {
            let find = |figures: &[(&str, f64)]| figures.iter().find(|it| it.0 == name).map(|it| it.1);
            let Some(b) = find(&b) else { continue };
            match rows.iter_mut().find(|row| row.name == name) {
                Some(row) => {
                    row.pairs.push([a, b]);
                    row.third.extend(find(&c));
                }
                None => rows.push(Row { name, pairs: vec![[a, b]], third: find(&c).into_iter().collect() }),
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loads.iter().all(|load| load.rows.is_empty())
    }

    pub(super) fn has_errors(&self) -> bool {
        self.errors.iter().any(|errors| *errors > 0)
    }

    /// For people.
    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        for (side, subject) in SIDES.iter().zip(&self.subjects) {
            let _ = writeln!(out, "{side}  {subject}");
        }
        let _ = writeln!(out, "\n{:<34}{:>13}{:>13}{:>8}   least – most", "medians", "a", "b", "b/a");
        for Rows { load, rows } in self.loads.iter().filter(|load| !load.rows.is_empty()) {
            let _ = writeln!(out, "{load}");
            for row in rows {
                let [a, b] = row.medians().map(shown);
                let [least, ratio, most] = row.ratios();
                let name = row.name.replace('_', " ");
                let c = row.third().map(|c| format!("   c {}", shown(c))).unwrap_or_default();
                let _ = writeln!(out, "  {name:<32}{a:>13}{b:>13}{ratio:>8.2}   {least:.2} – {most:.2}{c}");
            }
        }
        let rounds = self.loads.iter().flat_map(|load| &load.rows).map(|row| row.pairs.len()).max().unwrap_or(0);
        let errors: Vec<_> = SIDES.iter().zip(&self.errors).map(|(side, errors)| format!("{side} {errors}")).collect();
        let _ =
            write!(out, "{rounds} rounds; b/a is the median of their ratios. Failed requests: {}", errors.join(", "));
        out
    }

    /// For programs: all figures of all rounds, and the same summary.
    pub(super) fn json(&self) -> Value {
        let row = |row: &Row| {
            let side = |side: usize| row.pairs.iter().map(|pair| pair[side]).collect::<Vec<_>>();
            let ([median_a, median_b], [least, ratio, most]) = (row.medians(), row.ratios());
            json!({
                "figure": row.name, "a": side(0), "b": side(1), "median_a": median_a, "median_b": median_b,
                "ratio": ratio, "least_ratio": least, "most_ratio": most, "c": row.third, "median_c": row.third(),
            })
        };
        let loads = self
            .loads
            .iter()
            .map(|load| json!({ "load": load.load, "figures": load.rows.iter().map(row).collect::<Vec<_>>() }));
        let mut all = json!({ "loads": loads.collect::<Vec<_>>(), "errors": {} });
        for ((side, subject), errors) in SIDES.iter().zip(&self.subjects).zip(&self.errors) {
            all[side] = json!(subject);
            all["errors"][side] = json!(errors);
        }
        all
    }
}

impl Row {
    fn medians(&self) -> [f64; 2] {
        [0, 1].map(|side| median(self.pairs.iter().map(|pair| pair[side]).collect()))
    }

    /// The median of the third server.
    fn third(&self) -> Option<f64> {
        (!self.third.is_empty()).then(|| median(self.third.clone()))
    }

    /// The smallest, the median and the greatest ratio of the rounds.
    fn ratios(&self) -> [f64; 3] {
        let ratios: Vec<f64> = self.pairs.iter().map(|[a, b]| b / a).collect();
        let least = ratios.iter().copied().fold(f64::INFINITY, f64::min);
        let most = ratios.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        [least, median(ratios), most]
    }
}

/// The middle one, or the mean of the two in the middle. There is at least one.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let (lower, upper) = ((values.len() - 1) / 2, values.len() / 2);
    f64::midpoint(values[lower], values[upper])
}

/// As many digits as say something.
fn shown(value: f64) -> String {
    let digits = if value >= 100.0 { 0 } else { 3 };
    format!("{value:.digits$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_of_a_round_and_not_of_medians() {
        // The machine was busy in the second round, for both.
        let row =
            Row { name: "ops_per_second", pairs: vec![[100.0, 200.0], [10.0, 20.0], [90.0, 270.0]], third: Vec::new() };
        assert_eq!((row.medians(), row.ratios()), ([90.0, 200.0], [2.0, 2.0, 3.0]));
    }

    #[test]
    fn the_median_of_an_even_number_lies_between_two() {
        assert!((median(vec![4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < f64::EPSILON);
    }
}
