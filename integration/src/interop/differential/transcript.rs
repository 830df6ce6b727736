//! The file format of transcripts. ZooKeeper's output is recorded next to each script, so that Menagerie can be
//! compared with it on a machine without ZooKeeper.
//!
//! ```text
//! > a create /x "data" open persistent
//! a reply to=create zxid=+2 err=OK path=/x
//! ```
//!
//! For an intentionally different step, a `menagerie:` line and Menagerie's output follow ZooKeeper's output.

use std::fmt::Write as _;

use super::compare::DifferentialTranscript;
use super::line::DifferentialTranscriptLine;
use super::step::DifferentialScript;

const MENAGERIE_MARKER: &str = "menagerie:";

/// The recorded output for a script.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DifferentialTranscriptPair {
    /// ZooKeeper's output.
    pub zookeeper: DifferentialTranscript,
    /// Menagerie's expected output, which equals ZooKeeper's except for intentionally different steps.
    pub menagerie: DifferentialTranscript,
}

/// Formats the output of both servers as a transcript file.
pub fn print(
    script: &DifferentialScript,
    zookeeper: &DifferentialTranscript,
    menagerie: &DifferentialTranscript,
) -> String {
    let mut text =
        String::from("# Recorded from Apache ZooKeeper 3.8.0 by `differential record`; never edited by hand.\n");
    for ((step, zookeeper), menagerie) in script.steps.iter().zip(zookeeper).zip(menagerie) {
        let _ = writeln!(text, "> {step}");
        push(&mut text, zookeeper);
        if step.intentional_difference.is_some() {
            let _ = writeln!(text, "{MENAGERIE_MARKER}");
            push(&mut text, menagerie);
        }
    }
    text
}

fn push(text: &mut String, output: &[DifferentialTranscriptLine]) {
    for line in output {
        let _ = writeln!(text, "{line}");
    }
}

/// Parses the transcript file of `script`.
///
/// # Errors
/// The file was recorded for different steps, or has a malformed line.
pub fn parse(script: &DifferentialScript, text: &str) -> Result<DifferentialTranscriptPair, String> {
    let mut recorded = DifferentialTranscriptPair::default();
    let mut lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).peekable();
    for step in &script.steps {
        if lines.next() != Some(format!("> {step}").as_str()) {
            return Err(format!("script line {} does not match the transcript; record it again: {step}", step.line));
        }
        let output = |lines: &mut std::iter::Peekable<_>| -> Result<Vec<DifferentialTranscriptLine>, String> {
            let mut output = Vec::new();
            while let Some(line) = lines.next_if(|line: &&str| !line.starts_with('>') && *line != MENAGERIE_MARKER) {
                output.push(DifferentialTranscriptLine::parse(line)?);
            }
            Ok(output)
        };
        let zookeeper = output(&mut lines)?;
        let menagerie =
            if lines.next_if_eq(&MENAGERIE_MARKER).is_some() { output(&mut lines)? } else { zookeeper.clone() };
        recorded.zookeeper.push(zookeeper);
        recorded.menagerie.push(menagerie);
    }
    lines.next().map_or(Ok(recorded), |line| Err(format!("the transcript has more steps than the script: {line}")))
}
