//! Violations that are planted in a correct history, to show that the checkers find them. Each is one small edit, chosen without asking a
//! checker.

use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::Txn;

use super::holders::LONG_LOCK;
use super::record::Record;
use crate::check::{Answer, History, Step, What};
use crate::storm::history::{Event, Line};

/// A kind of violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Plant {
    /// An answered write is missing from the log.
    LostWrite,
    /// A write is answered before writes begin that the log puts ahead of it.
    ReorderedWrite,
    /// A read returns an older version than the zxid of its reply says.
    StaleRead,
    /// A watch does not fire.
    LostEvent,
    /// A watch fires before its client can see the change.
    EarlyEvent,
    /// A holder keeps a lock after the next one has got it.
    TwoHolders,
}

impl Plant {
    /// Edits the record. `None` if it is too short to have a place for this violation.
    pub fn apply(self, record: &mut Record) -> Option<()> {
        let edit: fn(&mut Vec<Step>) -> Option<()> = match self {
            Plant::LostWrite => return lose_write(&mut record.service),
            Plant::TwoHolders => return overstay(&mut record.recipes.lines),
            Plant::ReorderedWrite => |steps| reorder_write(steps),
            Plant::StaleRead => |steps| age_read(steps),
            Plant::LostEvent => lose_event,
            Plant::EarlyEvent => |steps| advance_event(steps),
        };
        record.service.clients.iter_mut().find_map(|log| edit(&mut log.steps))
    }
}

/// The zxid of an answer that only a write gets.
fn written(step: &Step) -> Option<Zxid> {
    match step.what {
        What::Answered { zxid, answer: Answer::Created { .. } | Answer::Multi(_), .. } => Some(zxid),
        _ => None,
    }
}

/// Takes the last answered write that left the tree unchanged. That is the easiest to miss: no read gives it away.
fn lose_write(history: &mut History) -> Option<()> {
    let is_answered = |zxid| history.clients.iter().flat_map(|log| &log.steps).any(|step| written(step) == Some(zxid));
    let failed = |txn: &Txn| matches!(txn, Txn::Multi(parts) if matches!(parts.first(), Some(Txn::Error { .. })));
    let at = history.committed.iter().rposition(|record| failed(&record.txn) && is_answered(record.header.zxid))?;
    history.committed.remove(at);
    Some(())
}

/// Dates the answer to the last write back to the start of the run.
fn reorder_write(steps: &mut [Step]) -> Option<()> {
    steps.iter_mut().filter(|step| written(step).is_some()).skip(1).last()?.at = 0;
    Some(())
}

/// Repeats an earlier answer for a znode that has changed since.
fn age_read(steps: &mut [Step]) -> Option<()> {
    let mut earlier = Vec::new();
    for step in steps {
        let What::Answered { answer: Answer::Data { data, node }, .. } = &mut step.what else { continue };
        earlier.push((data.clone(), node.clone()));
        if let Some(old) = earlier.iter().find(|(_, old)| old.czxid == node.czxid && old.version < node.version) {
            (*data, *node) = old.clone();
            return Some(());
        }
    }
    None
}

/// Drops an event that an answer follows on the same connection.
fn lose_event(steps: &mut Vec<Step>) -> Option<()> {
    let fits = |pair: &[Step]| matches!((&pair[0].what, &pair[1].what), (What::Event { .. }, What::Answered { .. }));
    steps.remove(steps.windows(2).rposition(fits)?);
    Some(())
}

/// Moves an event ahead of an answer that does not show its change yet.
fn advance_event(steps: &mut [Step]) -> Option<()> {
    let fits = |pair: &[Step]| match (written(&pair[0]), &pair[1].what) {
        (Some(before), What::Event { zxid, .. }) => before < *zxid,
        _ => false,
    };
    let at = steps.windows(2).rposition(fits)?;
    steps.swap(at, at + 1);
    Some(())
}

/// Drops the end of the first hold, which then lasts as long as its guard had promised.
fn overstay(lines: &mut Vec<Line>) -> Option<()> {
    lines.remove(lines.iter().position(|line| line.what == LONG_LOCK && matches!(line.event, Event::Ended { .. }))?);
    Some(())
}
