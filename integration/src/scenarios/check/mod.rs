//! Checks a history against the recipes' invariants. Each check reports the first violation that it finds.
//!
//! | module | checks |
//! | --- | --- |
//! | [`holders`] | mutual exclusion and the order of fencing tokens |
//! | [`calls`] | the results of calls, allowing for unknown outcomes |
//! | [`commits`] | the committed transactions and the final tree of a simulation |
//! | [`queue_log`], [`votes`] | the committed transactions of a queue, and of two-phase commits |

pub mod calls;
pub mod commits;
pub mod holders;
pub mod queue_log;
pub mod votes;

use std::collections::BTreeSet;
use std::fmt;

use super::clock::MS;
use super::history::{RecipeHistoryEvent, RecipeHistoryLine};

/// All lines that the actors recorded during a run.
#[derive(Clone, Debug, Default)]
pub struct RecipeHistory {
    /// The lines, in the order of recording.
    pub lines: Vec<RecipeHistoryLine>,
}

/// A violation of a recipe's invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecipeViolation {
    /// A description of the violation.
    pub message: String,
    /// The recipe or resource whose invariant was violated, such as `lock` or `queue/17`.
    pub subject: String,
    /// The times at which the violation began and became evident, in nanoseconds.
    pub interval: (i64, i64),
}

/// The maximum number of lines in an excerpt.
const MAX_EXCERPT_LINES: usize = 80;
/// How long before a violation its excerpt starts, in nanoseconds.
const EXCERPT_LEAD_TIME: i64 = 2_000 * MS;

impl RecipeHistory {
    /// Returns the lines with the given subject.
    pub fn about<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a RecipeHistoryLine> {
        self.lines.iter().filter(move |line| line.subject == subject)
    }

    /// Returns the distinct subjects that start with `prefix`.
    pub fn subjects(&self, prefix: &str) -> BTreeSet<&str> {
        self.lines.iter().map(|line| line.subject.as_str()).filter(|subject| subject.starts_with(prefix)).collect()
    }

    /// Returns the facts recorded on `subject`, oldest first.
    pub fn facts<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a str> {
        self.about(subject)
            .filter_map(|line| if let RecipeHistoryEvent::Fact(fact) = &line.event { Some(&**fact) } else { None })
    }

    /// Returns the lines that lead up to a violation, including the faults injected into members and clients.
    pub fn excerpt(&self, violation: &RecipeViolation) -> Vec<&RecipeHistoryLine> {
        let (from, to) = (violation.interval.0 - EXCERPT_LEAD_TIME, violation.interval.1);
        let is_included = |line: &&RecipeHistoryLine| {
            let is_relevant = line.subject == violation.subject
                || matches!(line.event, RecipeHistoryEvent::Note(_) | RecipeHistoryEvent::Shutdown);
            (from..=to).contains(&line.at)
                && (is_relevant || matches!(line.event, RecipeHistoryEvent::Paused | RecipeHistoryEvent::Resumed))
        };
        let all: Vec<&RecipeHistoryLine> = self.lines.iter().filter(is_included).collect();
        all[all.len().saturating_sub(MAX_EXCERPT_LINES)..].to_vec()
    }

    /// Returns the intervals in which a member was paused, in nanoseconds. A pause without a resume ends at `i64::MAX`.
    pub(crate) fn pauses(&self) -> Vec<(i64, i64)> {
        let mut pauses: Vec<(&str, i64, i64)> = Vec::new();
        for line in &self.lines {
            match line.event {
                RecipeHistoryEvent::Paused => pauses.push((&line.subject, line.at, i64::MAX)),
                RecipeHistoryEvent::Resumed => {
                    let open =
                        pauses.iter_mut().rev().find(|(subject, _, to)| *subject == line.subject && *to == i64::MAX);
                    if let Some((_, _, to)) = open {
                        *to = line.at;
                    }
                }
                _ => {}
            }
        }
        pauses.into_iter().map(|(_, from, to)| (from, to)).collect()
    }
}

/// Returns a violation that a single line shows, as an error.
pub fn violated<T>(line: &RecipeHistoryLine, message: impl Into<String>) -> Result<T, RecipeViolation> {
    violated_between(line, line, message.into())
}

/// Returns a violation that two lines with the same subject show, as an error.
fn violated_between<T>(a: &RecipeHistoryLine, b: &RecipeHistoryLine, message: String) -> Result<T, RecipeViolation> {
    Err(RecipeViolation { message, subject: a.subject.clone(), interval: (a.at.min(b.at), a.at.max(b.at)) })
}

impl fmt::Display for RecipeViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.message)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Builds a history from comma-separated lines of the form `client subject event`, one millisecond apart.
    pub(crate) fn history_of(lines: &str) -> RecipeHistory {
        let lines = lines.split(", ").zip(1..).map(|(line, at)| format!("{} {line}", at * MS).parse().unwrap());
        RecipeHistory { lines: lines.collect() }
    }

    #[test]
    fn excerpt_has_the_subject_and_the_faults() {
        let history = history_of("a lock begins, b queue begins, storm member-1 paused, a lock over, b lock begins");
        let violation =
            RecipeViolation { message: "so".to_owned(), subject: "lock".to_owned(), interval: (MS, 4 * MS) };
        let shown: Vec<i64> = history.excerpt(&violation).iter().map(|line| line.at / MS).collect();
        assert_eq!(shown, [1, 3, 4]);
    }

    #[test]
    fn pause_without_resume_never_ends() {
        let history = history_of("storm member-1 paused, storm member-1 resumed, storm member-2 paused");
        assert_eq!(history.pauses(), [(MS, 2 * MS), (3 * MS, i64::MAX)]);
    }
}
