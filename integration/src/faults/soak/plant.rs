//! Plants violations in a correct history, to verify that the checkers find them. Each is one small edit, chosen
//! without consulting a checker.

use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::Txn;

use super::history::SoakHistory;
use super::recipe_clients::LONG_LOCK;
use crate::check::ClientHistoryEvent::{Response, WatchEvent};
use crate::check::{ClientHistoryEntry, ConsistencyCheckHistory, ModelResponse};
use crate::scenarios::history::{RecipeHistoryEvent, RecipeHistoryLine};

/// A kind of violation to plant in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum InjectedHistoryViolation {
    /// An acknowledged write is missing from the transaction log.
    LostWrite,
    /// A write is acknowledged before the start of writes that precede it in the transaction log.
    ReorderedWrite,
    /// A read returns data that is older than the zxid of its reply.
    StaleRead,
    /// A watch does not fire.
    LostEvent,
    /// A watch fires before its client can see the change.
    EarlyEvent,
    /// A holder keeps a lock after the next contender has acquired it.
    TwoHolders,
}

impl InjectedHistoryViolation {
    /// Plants the violation in `history`. Returns `None` if the history has no suitable entry to edit.
    pub fn apply(self, history: &mut SoakHistory) -> Option<()> {
        let edit: fn(&mut Vec<ClientHistoryEntry>) -> Option<()> = match self {
            InjectedHistoryViolation::LostWrite => return lose_write(&mut history.service),
            InjectedHistoryViolation::TwoHolders => return extend_hold(&mut history.recipes.lines),
            InjectedHistoryViolation::ReorderedWrite => |entries| reorder_write(entries),
            InjectedHistoryViolation::StaleRead => |entries| make_read_stale(entries),
            InjectedHistoryViolation::LostEvent => lose_event,
            InjectedHistoryViolation::EarlyEvent => |entries| advance_event(entries),
        };
        history.service.clients.iter_mut().find_map(|log| edit(&mut log.entries))
    }
}

/// Returns the zxid of `entry` if it is the reply to a successful create or to a multi.
fn write_zxid(entry: &ClientHistoryEntry) -> Option<Zxid> {
    match entry.event {
        Response { zxid, response: ModelResponse::Created { .. } | ModelResponse::Multi(_), .. } => Some(zxid),
        _ => None,
    }
}

/// Removes the last failed multi that a client got a reply to. This loss is the hardest to detect: the tree is
/// unchanged, so no read reveals it.
fn lose_write(history: &mut ConsistencyCheckHistory) -> Option<()> {
    let is_answered =
        |zxid| history.clients.iter().flat_map(|log| &log.entries).any(|entry| write_zxid(entry) == Some(zxid));
    let failed = |txn: &Txn| matches!(txn, Txn::Multi(parts) if matches!(parts.first(), Some(Txn::Error { .. })));
    let at = history.committed.iter().rposition(|record| failed(&record.txn) && is_answered(record.header.zxid))?;
    history.committed.remove(at);
    Some(())
}

/// Backdates the reply to a client's last create or multi to the start of the run.
fn reorder_write(entries: &mut [ClientHistoryEntry]) -> Option<()> {
    entries.iter_mut().filter(|entry| write_zxid(entry).is_some()).skip(1).last()?.at = 0;
    Some(())
}

/// Replaces the result of a read with an earlier version of the same znode.
fn make_read_stale(entries: &mut [ClientHistoryEntry]) -> Option<()> {
    let mut earlier = Vec::new();
    for entry in entries {
        let Response { response: ModelResponse::Data { data, stat }, .. } = &mut entry.event else {
            continue;
        };
        earlier.push((data.clone(), stat.clone()));
        if let Some(old) = earlier.iter().find(|(_, old)| old.czxid == stat.czxid && old.version < stat.version) {
            (*data, *stat) = old.clone();
            return Some(());
        }
    }
    None
}

/// Removes a watch event that is followed by a reply on the same connection.
fn lose_event(entries: &mut Vec<ClientHistoryEntry>) -> Option<()> {
    let is_candidate =
        |pair: &[ClientHistoryEntry]| matches!((&pair[0].event, &pair[1].event), (WatchEvent { .. }, Response { .. }));
    entries.remove(entries.windows(2).rposition(is_candidate)?);
    Some(())
}

/// Swaps a watch event with the preceding reply to a create or multi, if that reply's zxid is lower than the event's.
fn advance_event(entries: &mut [ClientHistoryEntry]) -> Option<()> {
    let is_candidate = |pair: &[ClientHistoryEntry]| match (write_zxid(&pair[0]), &pair[1].event) {
        (Some(before), WatchEvent { zxid, .. }) => before < *zxid,
        _ => false,
    };
    let at = entries.windows(2).rposition(is_candidate)?;
    entries.swap(at, at + 1);
    Some(())
}

/// Removes the line that records the end of the first hold of `LONG_LOCK`. The checker then assumes that the lock was
/// held until its guard's deadline.
fn extend_hold(lines: &mut Vec<RecipeHistoryLine>) -> Option<()> {
    let is_end = |line: &RecipeHistoryLine| matches!(line.event, RecipeHistoryEvent::Ended { .. });
    lines.remove(lines.iter().position(|line| line.subject == LONG_LOCK && is_end(line))?);
    Some(())
}
