//! The result table of a stress scenario. Each row is also printed to standard error when it is added, because
//! scenarios can run for minutes.

use std::fmt::{self, Display};
use std::time::Duration;

/// One measurement in the table.
#[derive(Clone, Debug)]
struct StressReportRow {
    label: String,
    value: String,
    /// The target, if there is one, and whether it was met.
    target: Option<(String, bool)>,
}

/// The measurements of a stress scenario, next to their targets.
#[derive(Clone, Debug, Default)]
pub struct StressReport {
    title: String,
    rows: Vec<StressReportRow>,
}

impl StressReport {
    /// Creates an empty report.
    pub fn new(title: impl Into<String>) -> Self {
        StressReport { title: title.into(), rows: Vec::new() }
    }

    /// Adds a measurement that has no target.
    pub fn record(&mut self, label: impl Into<String>, value: impl Display) {
        self.add(StressReportRow { label: label.into(), value: value.to_string(), target: None });
    }

    /// Adds a measurement and its target.
    pub fn check(&mut self, label: impl Into<String>, value: impl Display, target: impl Display, met: bool) {
        let target = Some((target.to_string(), met));
        self.add(StressReportRow { label: label.into(), value: value.to_string(), target });
    }

    /// Adds a duration that must be shorter than `limit`. `None` means that the operation never completed.
    pub fn check_duration(&mut self, label: impl Into<String>, value: Option<Duration>, limit: Duration) {
        let text = value.map_or_else(|| "never".to_owned(), |value| format!("{:.2} s", value.as_secs_f64()));
        let met = value.is_some_and(|value| value < limit);
        self.check(label, text, format_args!("< {} s", limit.as_secs_f64()), met);
    }

    fn add(&mut self, row: StressReportRow) {
        eprintln!("{row}");
        self.rows.push(row);
    }

    /// Returns true if every target was met.
    pub fn all_met(&self) -> bool {
        self.rows.iter().filter_map(|row| row.target.as_ref()).all(|(_, met)| *met)
    }
}

impl Display for StressReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.title)?;
        self.rows.iter().try_for_each(|row| write!(f, "\n{row}"))
    }
}

impl Display for StressReportRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StressReportRow { label, value, target } = self;
        write!(f, "  {label:<48} {value:>14}")?;
        if let Some((target, met)) = target {
            write!(f, "   target: {target}{}", if *met { "" } else { ": MISSED" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_missed_target_fails_the_report() {
        let mut report = StressReport::new("a scenario");
        report.record("clients", 3);
        report.check_duration("slowest", Some(Duration::from_millis(400)), Duration::from_secs(1));
        assert!(report.all_met());
        report.check_duration("all gone after", None, Duration::from_mins(1));
        assert!(!report.all_met());
        assert!(report.to_string().ends_with("target: < 60 s: MISSED"), "{report}");
    }
}
