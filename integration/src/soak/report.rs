//! The report of a run, in Markdown.

use std::fmt::{self, Formatter};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use super::chart::Chart;
use super::fault::{Fault, Incident};
use super::record::Verdict;
use super::timeline::{Timeline, minutes};

/// The name of the report's file.
pub const MARKDOWN: &str = "soak-report.md";
/// The name of the chart's file, which lies beside it.
pub const SVG: &str = "soak.svg";

/// What happened in a run. It displays as Markdown.
#[derive(Debug)]
pub struct Report {
    /// How long the run was.
    pub length: Duration,
    /// Sentences on how it was set up, and on what limits its result.
    pub notes: Vec<String>,
    /// The faults.
    pub incidents: Vec<Incident>,
    /// The requests.
    pub timeline: Timeline,
    /// What the checkers found.
    pub verdict: Verdict,
}

impl Report {
    /// Writes the report and its chart into a folder.
    pub fn save(&self, folder: &Path) -> io::Result<()> {
        fs::write(folder.join(SVG), Chart::new(&self.timeline, &self.incidents, self.length).to_string())?;
        fs::write(folder.join(MARKDOWN), self.to_string())
    }

    /// The result in one sentence.
    pub fn headline(&self) -> String {
        let result = if self.verdict.violations.is_empty() { "No violation" } else { "VIOLATION" };
        format!("{result} in {} minutes with {} faults.", minutes(self.length), self.incidents.len())
    }

    fn load(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Throughput and latency\n")?;
        let all = self.timeline.latencies(&(Duration::ZERO..self.length));
        if let [Some(median), Some(p99), Some(highest)] = [50, 99, 100].map(|percent| all.percentile_ms(percent)) {
            let rate = all.count() as f64 / self.length.as_secs_f64();
            writeln!(
                f,
                "The raw clients got {rate:.0} answers a second. They pace themselves, so this is no benchmark."
            )?;
            writeln!(f, "Latency: median {median:.1} ms, 99th percentile {p99:.0} ms, highest {highest:.0} ms.")?;
        }
        writeln!(f, "That leaves out {} requests that timed out or lost their connection.", self.timeline.unanswered)?;
        writeln!(f, "\n![Throughput and latency in each second, with the faults marked]({SVG})")
    }

    fn faults(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let gap = |incident: &Incident| self.timeline.longest_write_gap(&(incident.began..incident.recovered));
        writeln!(f, "\n## Faults\n\nThe *gap* is the longest time in which no raw client got an answer to a write.\n")?;
        writeln!(f, "| fault | with evidence | worst gap |\n| --- | ---: | ---: |")?;
        for fault in Fault::ALL {
            let all = self.incidents.iter().filter(|incident| incident.fault == fault);
            let Some(worst) = all.clone().map(gap).max() else { continue };
            let seen = all.clone().filter(|incident| incident.evidence.is_some()).count();
            writeln!(f, "| {} | {seen} of {} | {:.1} s |", fault.name(), all.count(), worst.as_secs_f64())?;
        }
        writeln!(f, "\n<details><summary>Each fault and its evidence</summary>\n")?;
        for incident in &self.incidents {
            let Incident { fault, member, leaders: (before, after), began, evidence, .. } = incident;
            let role = if member == before { "leader" } else { "follower" };
            let evidence = evidence.as_deref().unwrap_or("no effect was observed");
            write!(f, "- {} **{}**, {role} {member}: {evidence}. ", minutes(*began), fault.name())?;
            if before != after {
                write!(f, "Member {after} took over. ")?;
            }
            writeln!(f, "Gap {:.1} s.", gap(incident).as_secs_f64())?;
        }
        writeln!(f, "\n</details>")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Soak report\n\n**{}**\n", self.headline())?;
        for violation in &self.verdict.violations {
            writeln!(f, "```text\n{violation}\n```\n")?;
        }
        for note in &self.notes {
            writeln!(f, "- {note}")?;
        }
        writeln!(f, "\n## Checks passed\n\n| count | what |\n| ---: | --- |")?;
        for (what, count) in &self.verdict.passed {
            writeln!(f, "| {count} | {what} |")?;
        }
        self.load(f)?;
        self.faults(f)
    }
}
