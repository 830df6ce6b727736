//! Recipe-independent checks of a journal: mutual exclusion, token order, counter totals, and lost or duplicated items.

use std::collections::{BTreeMap, BTreeSet};

use super::journal::{InteropJournalEvent, InteropJournalLine, side};

/// A process that holds the resource under test, such as a lock, at some point of an interop test's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InteropResourceHolder {
    /// The name of the holding process.
    pub process: String,
    /// The recipe-specific subject, such as `read` or `write`.
    pub subject: String,
}

/// Checks that `are_compatible` accepts every set of simultaneous holds. A process's holds end when it is killed.
/// Returns the number of processes that were killed while holding.
pub fn check_holders(
    lines: &[InteropJournalLine],
    are_compatible: impl Fn(&[InteropResourceHolder]) -> bool,
) -> Result<usize, String> {
    let mut held: Vec<InteropResourceHolder> = Vec::new();
    let mut died_holding = 0;
    for line in lines {
        let this = InteropResourceHolder { process: line.process.clone(), subject: line.subject.clone() };
        match line.event {
            InteropJournalEvent::Begin => {
                held.push(this);
                if !are_compatible(&held) {
                    return Err(format!("incompatible holders after {line:?}: {held:#?}"));
                }
            }
            InteropJournalEvent::End => match held.iter().position(|holding| *holding == this) {
                Some(at) => drop(held.remove(at)),
                None => return Err(format!("release without an acquisition: {line:?}")),
            },
            InteropJournalEvent::Dead => {
                let before = held.len();
                held.retain(|holding| holding.process != line.process);
                died_holding += usize::from(held.len() < before);
            }
            _ => {}
        }
    }
    if held.is_empty() { Ok(died_holding) } else { Err(format!("never released: {held:#?}")) }
}

/// Checks that an exclusive holder's token exceeds all earlier tokens, and that a shared holder's token exceeds all
/// earlier exclusive ones.
pub fn check_tokens(lines: &[InteropJournalLine], is_shared: impl Fn(&str) -> bool) -> Result<(), String> {
    let (mut highest, mut highest_exclusive) = (0, 0);
    for line in lines.iter().filter(|line| line.event == InteropJournalEvent::Begin) {
        let shared = is_shared(&line.subject);
        let floor = if shared { highest_exclusive } else { highest };
        if line.number <= floor {
            return Err(format!("token is not greater than {floor}: {line:?}"));
        }
        highest = highest.max(line.number);
        if !shared {
            highest_exclusive = line.number;
        }
    }
    Ok(())
}

/// Counts the handovers between different processes, and how many of them were between Java and Rust.
pub fn handovers(lines: &[InteropJournalLine]) -> (usize, usize) {
    let begun: Vec<&InteropJournalLine> =
        lines.iter().filter(|line| line.event == InteropJournalEvent::Begin).collect();
    let pairs = || begun.windows(2).filter_map(|pair| Some((pair.first()?, pair.last()?)));
    let all = pairs().filter(|(one, next)| one.process != next.process).count();
    (all, pairs().filter(|(one, next)| one.side() != next.side()).count())
}

/// Counts the items delivered to a process other than their producer, and how many of them crossed between Java and
/// Rust. An item's name starts with its producer's name.
pub fn cross_deliveries(lines: &[InteropJournalLine]) -> (usize, usize) {
    count_crossings(lines, InteropJournalEvent::Begin)
}

/// Counts the observations of another process's service instance, and how many of them crossed between Java and Rust.
/// The subject of each observation starts with the name of the publishing process.
pub fn cross_observations(lines: &[InteropJournalLine]) -> (usize, usize) {
    count_crossings(lines, InteropJournalEvent::Seen)
}

fn count_crossings(lines: &[InteropJournalLine], event: InteropJournalEvent) -> (usize, usize) {
    let matching_lines = || lines.iter().filter(|line| line.event == event);
    let all = matching_lines().filter(|line| line.subject.split('/').next() != Some(line.process.as_str())).count();
    (all, matching_lines().filter(|line| side(&line.subject) != line.side()).count())
}

/// Checks a counter that went from 0 to `sum`. Every increment must return a distinct value, and only increments that a
/// kill interrupted may be unaccounted for.
pub fn check_sum(lines: &[InteropJournalLine], sum: i64) -> Result<(), String> {
    let of = |event: InteropJournalEvent| lines.iter().filter(move |line| line.event == event);
    let numbers: BTreeSet<i64> = of(InteropJournalEvent::Added).map(|line| line.number).collect();
    let added = of(InteropJournalEvent::Added).count();
    if numbers.len() != added || numbers.first().is_some_and(|first| *first < 1) {
        return Err(format!("{added} increments returned {} distinct values", numbers.len()));
    }
    let pending = of(InteropJournalEvent::Adding).count() - added;
    let (min, max) = (added as i64, (added + pending) as i64);
    if sum < min || sum > max || numbers.last().is_some_and(|last| *last > sum) {
        return Err(format!("the counter is {sum} after {added} confirmed and {pending} interrupted increments"));
    }
    Ok(())
}

/// Checks that every enqueued item was processed. An item may only be redelivered if it was not acknowledged, and if
/// any process that finished it has been killed. Returns the number of items and of redeliveries.
pub fn check_items(lines: &[InteropJournalLine]) -> Result<(usize, usize), String> {
    let (mut put, mut begun, mut acked, mut dead) =
        (BTreeSet::new(), BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut ended = BTreeMap::new();
    let mut redeliveries = 0;
    for line in lines {
        let (process, item) = (line.process.as_str(), line.subject.as_str());
        match line.event {
            InteropJournalEvent::Begin => {
                let may_deliver = ended.get(item).is_none_or(|last| dead.contains(last)) && !acked.contains(item);
                if !may_deliver {
                    return Err(format!("a completed item was redelivered: {line:?}"));
                }
                redeliveries += usize::from(!begun.insert(item));
            }
            InteropJournalEvent::End => _ = ended.insert(item, process),
            InteropJournalEvent::Acked => _ = acked.insert(item),
            InteropJournalEvent::Dead => _ = dead.insert(process),
            InteropJournalEvent::Put => _ = put.insert(item),
            _ => {}
        }
    }
    match put.iter().find(|item| !ended.contains_key(*item)) {
        Some(item) => Err(format!("item {item} was never processed")),
        None => Ok((put.len(), redeliveries)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interop::frameworks::journal::tests::lines;

    #[test]
    fn detects_two_holders_unless_one_was_killed() {
        let is_exclusive = |held: &[InteropResourceHolder]| held.len() < 2;
        assert_eq!(check_holders(&lines("begin a - 1, end a - 0, begin b - 2, end b - 0"), is_exclusive), Ok(0));
        assert_eq!(check_holders(&lines("begin a - 1, dead a - 0, begin b - 2, end b - 0"), is_exclusive), Ok(1));
        assert!(check_holders(&lines("begin a - 1, begin b - 2, end a - 0, end b - 0"), is_exclusive).is_err());
        assert!(check_holders(&lines("begin a - 1"), is_exclusive).is_err());
        assert!(check_holders(&lines("end a - 1"), is_exclusive).is_err());
    }

    #[test]
    fn tokens_must_increase_except_among_shared_holders() {
        let is_shared = |subject: &str| subject == "read";
        assert!(
            check_tokens(&lines("begin a write 1, begin b read 3, begin a read 2, begin a write 4"), is_shared).is_ok()
        );
        assert!(check_tokens(&lines("begin a write 2, begin b read 1"), is_shared).is_err());
        assert!(check_tokens(&lines("begin b read 3, begin a read 2, begin a write 3"), is_shared).is_err());
    }

    #[test]
    fn handovers_are_counted_between_processes_and_between_sides() {
        let journal = lines("begin java-0.0 - 1, begin java-0.0 - 2, begin java-1.0 - 3, begin rust-0.0 - 4");
        assert_eq!(handovers(&journal), (2, 1));
    }

    #[test]
    fn deliveries_are_counted_between_processes_and_between_sides() {
        let journal = lines("begin rust-0.0 rust-0.0/1 0, begin rust-1.0 rust-0.0/2 0, begin java-0.0 rust-0.0/3 0");
        assert_eq!(cross_deliveries(&journal), (2, 1));
    }

    #[test]
    fn sum_is_exact_except_for_interrupted_increments() {
        let journal = lines("adding a - 0, added a - 1, adding b - 0, adding a - 0, added a - 2");
        assert!(check_sum(&journal, 2).is_ok() && check_sum(&journal, 3).is_ok());
        assert!(check_sum(&journal, 1).is_err() && check_sum(&journal, 4).is_err());
        assert!(check_sum(&lines("adding a - 0, added a - 1, adding b - 0, added b - 1"), 2).is_err());
    }

    #[test]
    fn items_are_redelivered_only_after_a_kill() {
        assert_eq!(check_items(&lines("put a i 0, begin b i 0, end b i 0, acked b i 0")), Ok((1, 0)));
        assert_eq!(
            check_items(&lines("put a i 0, begin b i 0, end b i 0, dead b - 0, begin c i 0, end c i 0")),
            Ok((1, 1))
        );
        assert!(check_items(&lines("put a i 0, begin b i 0, end b i 0, begin c i 0, end c i 0")).is_err());
        assert!(
            check_items(&lines("put a i 0, begin b i 0, end b i 0, acked b i 0, dead b - 0, begin c i 0")).is_err()
        );
        assert!(check_items(&lines("put a i 0, begin b i 0, dead b - 0")).is_err());
    }
}
