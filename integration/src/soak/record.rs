//! The histories of a run, and the verdict of the checkers on them.

use std::ops::Range;

use super::holders;
use crate::storm::history::{Event, Line};
use crate::{check, storm};

/// Everything that the checkers read.
#[derive(Clone, Debug)]
pub struct Record {
    /// What the raw clients saw, and what the members committed.
    pub service: check::History,
    /// What the recipes' clients held.
    pub recipes: storm::check::History,
}

/// What the checkers found.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// What passed its checks, and how many of it.
    pub passed: Vec<(String, usize)>,
    /// The first violation that each checker found.
    pub violations: Vec<String>,
}

impl Record {
    /// Notes that the machine stalled, and all members with it. A guard's deadline does not cover a member that wakes up out of date.
    pub fn note_stall(&mut self, stall: &Range<i64>) {
        let line = |at, event| Line { at, who: "soak".to_owned(), what: "machine".to_owned(), event };
        self.recipes.lines.extend([line(stall.start, Event::Paused), line(stall.end, Event::Resumed)]);
    }

    /// Runs all checkers.
    pub fn check(&self) -> Verdict {
        let Verdict { mut passed, mut violations } = Verdict::default();
        match check::check(&self.service) {
            Ok(summary) => passed.extend([
                ("transactions, in one order without gaps".to_owned(), self.service.committed.len()),
                ("writes, linearizable".to_owned(), summary.writes),
                ("reads, correct and in order for each client".to_owned(), summary.reads),
                ("watch events, none lost and none early".to_owned(), summary.events),
            ]),
            Err(broken) => violations.push(broken.to_string()),
        }
        for scenario in holders::scenarios() {
            match scenario.judge(&self.recipes) {
                Ok(holds) => passed.push((format!("holds of `{}`, never a holder too many", scenario.name()), holds)),
                Err(broken) => violations.push(broken.to_string()),
            }
        }
        let error = self.recipes.lines.iter().find(|line| matches!(line.event, Event::Wrong(_)));
        violations.extend(error.map(|line| format!("a recipe returned an unexpected error: {line}")));
        Verdict { passed, violations }
    }
}
