//! The soak test's Markdown report.

use std::fmt::{self, Formatter};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use super::chart::SoakChart;
use super::fault::{SoakFault, SoakFaultRecord};
use super::history::SoakVerdict;
use super::timeline::{SoakLatencySamples, format_minutes};

/// File name of the report.
pub const REPORT_FILE: &str = "soak-report.md";
/// File name of the chart, which is saved next to the report.
pub const CHART_FILE: &str = "soak.svg";

/// The results of a soak test. Its `Display` output is Markdown.
#[derive(Debug)]
pub struct SoakReport {
    /// Duration of the load.
    pub length: Duration,
    /// Sentences that describe the setup and the limitations of the run.
    pub notes: Vec<String>,
    /// The injected faults.
    pub fault_records: Vec<SoakFaultRecord>,
    /// The timing of the raw clients' requests.
    pub timeline: SoakLatencySamples,
    /// The checkers' results.
    pub verdict: SoakVerdict,
}

impl SoakReport {
    /// Writes the report and its chart to `folder`.
    pub fn save(&self, folder: &Path) -> io::Result<()> {
        fs::write(
            folder.join(CHART_FILE),
            SoakChart::new(&self.timeline, &self.fault_records, self.length).to_string(),
        )?;
        fs::write(folder.join(REPORT_FILE), self.to_string())
    }

    /// Returns a one-sentence summary of the result.
    pub fn headline(&self) -> String {
        let result = if self.verdict.violations.is_empty() { "No violation" } else { "VIOLATION" };
        format!("{result} in {} minutes with {} faults.", format_minutes(self.length), self.fault_records.len())
    }

    fn write_load(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Throughput and latency\n")?;
        let all = self.timeline.latencies(&(Duration::ZERO..self.length));
        if let [Some(median), Some(p99), Some(highest)] = [50, 99, 100].map(|percent| all.percentile_ms(percent)) {
            let rate = all.count() as f64 / self.length.as_secs_f64();
            writeln!(
                f,
                "The raw clients received {rate:.0} replies per second. They are throttled, so this is not a benchmark."
            )?;
            writeln!(f, "Latency: median {median:.1} ms, 99th percentile {p99:.0} ms, highest {highest:.0} ms.")?;
        }
        writeln!(f, "That leaves out {} requests that timed out or lost their connection.", self.timeline.unanswered)?;
        writeln!(f, "\n![Throughput and latency in each second, with the faults marked]({CHART_FILE})")
    }

    fn write_faults(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let gap = |record: &SoakFaultRecord| self.timeline.longest_write_gap(&(record.began..record.recovered));
        writeln!(
            f,
            "\n## Faults\n\nThe *gap* is the longest time in which no raw client received a reply to a write.\n"
        )?;
        writeln!(f, "| fault | with evidence | worst gap |\n| --- | ---: | ---: |")?;
        for fault in SoakFault::ALL {
            let all = self.fault_records.iter().filter(|record| record.fault == fault);
            let Some(worst) = all.clone().map(gap).max() else { continue };
            let with_evidence = all.clone().filter(|record| record.evidence.is_some()).count();
            writeln!(f, "| {} | {with_evidence} of {} | {:.1} s |", fault.name(), all.count(), worst.as_secs_f64())?;
        }
        writeln!(f, "\n<details><summary>Each fault and its evidence</summary>\n")?;
        for record in &self.fault_records {
            let SoakFaultRecord { fault, member, leaders: (before, after), began, evidence, .. } = record;
            let role = if member == before { "leader" } else { "follower" };
            let evidence = evidence.as_deref().unwrap_or("no effect was observed");
            write!(f, "- {} **{}**, {role} {member}: {evidence}. ", format_minutes(*began), fault.name())?;
            if before != after {
                write!(f, "Member {after} took over. ")?;
            }
            writeln!(f, "Gap {:.1} s.", gap(record).as_secs_f64())?;
        }
        writeln!(f, "\n</details>")
    }
}

impl fmt::Display for SoakReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Soak report\n\n**{}**\n", self.headline())?;
        for violation in &self.verdict.violations {
            writeln!(f, "```text\n{violation}\n```\n")?;
        }
        for note in &self.notes {
            writeln!(f, "- {note}")?;
        }
        writeln!(f, "\n## Checks passed\n\n| count | check |\n| ---: | --- |")?;
        for (description, count) in &self.verdict.passed {
            writeln!(f, "| {count} | {description} |")?;
        }
        self.write_load(f)?;
        self.write_faults(f)
    }
}
