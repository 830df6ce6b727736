//! Checks the journal of processes that share a service registry.
//!
//! Each process publishes increasing generations of its own instance, and observes the instances of the other
//! processes. An instance is named after its process, and a generation is named `process/number`.

use std::collections::BTreeMap;

use super::journal::{InteropJournalEvent, InteropJournalLine};

/// The state of the registry after a prefix of the journal.
#[derive(Debug, Default)]
struct ServiceRegistryModel<'a> {
    /// The port with which each generation was published.
    published: BTreeMap<&'a str, i64>,
    /// For each process, the newest version (generation) of its service instance.
    newest: BTreeMap<&'a str, u64>,
    /// For each process, the last generation of every registration that it has withdrawn.
    ended: BTreeMap<&'a str, Vec<u64>>,
    /// For each killed process, the last version (generation) of its service instance that it published.
    dead: BTreeMap<&'a str, u64>,
    /// For each observer and process, the last generation observed and whether the instance is still visible.
    seen: BTreeMap<(&'a str, &'a str), (u64, bool)>,
}

/// Checks the invariants of a registry:
///
/// - An observed generation was published earlier, with the same port.
/// - No process observes an older generation after a newer one.
/// - An instance does not disappear while it is registered.
/// - An instance only reappears after its process has registered it again.
///
/// Returns the number of generations and the number of observed disappearances.
pub fn check(lines: &[InteropJournalLine]) -> Result<(usize, usize), String> {
    let mut state = ServiceRegistryModel::default();
    let mut gone = 0;
    for line in lines {
        state.apply(line).map_err(|reason| format!("{reason}: {line:?}"))?;
        gone += usize::from(line.event == InteropJournalEvent::Gone);
    }
    Ok((state.published.len(), gone))
}

/// Returns true once no live process sees the instance of a killed process, or if the journal violates an invariant.
pub fn dead_instances_are_gone(lines: &[InteropJournalLine]) -> bool {
    let mut state = ServiceRegistryModel::default();
    if !lines.iter().all(|line| state.apply(line).is_ok()) {
        // Stop waiting, so that `check` can report the violation.
        return true;
    }
    let is_alive = |author: &str| !state.dead.contains_key(author);
    state
        .seen
        .iter()
        .all(|((observer, process), (_, is_visible))| is_alive(process) || !is_alive(observer) || !is_visible)
}

impl<'a> ServiceRegistryModel<'a> {
    fn apply(&mut self, line: &'a InteropJournalLine) -> Result<(), String> {
        let (author, subject) = (line.process.as_str(), line.subject.as_str());
        let newest = self.newest.get(author).copied().unwrap_or(0);
        match line.event {
            InteropJournalEvent::Put => {
                let (_, number) = generation(subject)?;
                self.published.insert(subject, line.number);
                self.newest.insert(author, number);
            }
            InteropJournalEvent::Seen => self.observe(author, subject, line.number)?,
            InteropJournalEvent::Gone => {
                let Some((number, true)) = self.seen.get(&(author, subject)).copied() else {
                    return Err("an instance disappeared that was not visible".to_owned());
                };
                if !self.withdrawn_generations(subject).chain(self.dead.get(subject).copied()).any(|end| end >= number)
                {
                    return Err(format!("generation {number} disappeared while it was registered"));
                }
                self.seen.insert((author, subject), (number, false));
            }
            InteropJournalEvent::End => self.ended.entry(author).or_default().push(newest),
            InteropJournalEvent::Dead => _ = self.dead.insert(author, newest),
            _ => {}
        }
        Ok(())
    }

    fn observe(&mut self, observer: &'a str, subject: &'a str, port: i64) -> Result<(), String> {
        let (process, number) = generation(subject)?;
        if self.published.get(subject) != Some(&port) {
            return Err(format!("the observed port differs from the published port {:?}", self.published.get(subject)));
        }
        match self.seen.insert((observer, process), (number, true)) {
            Some((last, _)) if last >= number => Err(format!("generation {last} had already been observed")),
            Some((last, false)) if !self.withdrawn_generations(process).any(|end| last <= end && end < number) => {
                Err(format!("reappeared without a new registration after generation {last} disappeared"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the last generation of each registration that `process` has withdrawn.
    fn withdrawn_generations(&self, process: &str) -> impl Iterator<Item = u64> {
        self.ended.get(process).into_iter().flatten().copied()
    }
}

fn generation(subject: &str) -> Result<(&str, u64), String> {
    let parts = subject.split_once('/').and_then(|(process, number)| Some((process, number.parse().ok()?)));
    parts.ok_or_else(|| format!("invalid generation name {subject}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interop::frameworks::journal::tests::lines;

    fn is_valid(text: &str) -> bool {
        check(&lines(text)).is_ok()
    }

    #[test]
    fn observed_generations_match_published_ones_and_increase() {
        assert_eq!(check(&lines("put a a/1 80, seen b a/1 80, put a a/2 81, seen b a/2 81")), Ok((2, 0)));
        assert!(!is_valid("seen b a/1 80, put a a/1 80"));
        assert!(!is_valid("put a a/1 80, seen b a/1 81"));
        assert!(!is_valid("put a a/1 80, put a a/2 80, seen b a/2 80, seen b a/1 80"));
    }

    #[test]
    fn instance_disappears_only_after_unregistering() {
        assert_eq!(check(&lines("put a a/1 1, seen b a/1 1, end a - 0, gone b a 0")), Ok((1, 1)));
        assert!(!is_valid("put a a/1 1, seen b a/1 1, gone b a 0, end a - 0"));
        assert!(!is_valid("put a a/1 1, end a - 0, put a a/2 1, seen b a/2 1, gone b a 0"), "registered again");
        assert!(!is_valid("put a a/1 1, end a - 0, gone b a 0"), "never observed");
    }

    #[test]
    fn instance_of_killed_process_disappears_permanently() {
        let dead = "put a a/1 1, put a a/2 1, seen b a/1 1, dead a - 0";
        assert!(!dead_instances_are_gone(&lines(dead)));
        assert!(is_valid(&format!("{dead}, seen b a/2 1")), "the session outlives the process");
        assert!(dead_instances_are_gone(&lines(&format!("{dead}, gone b a 0"))));
        assert!(dead_instances_are_gone(&lines(&format!("{dead}, dead b - 0"))), "dead observers are ignored");
        assert!(!is_valid(&format!("{dead}, gone b a 0, seen b a/2 1")));
    }

    #[test]
    fn instance_reappears_only_after_registering_again() {
        let again = "put a a/1 1, seen b a/1 1, end a - 0, put a a/2 1, put a a/3 1, gone b a 0";
        assert!(
            is_valid(&format!("{again}, dead a - 0, seen b a/2 1, gone b a 0")),
            "the session outlives the process"
        );
        assert!(!is_valid(&format!("{again}, dead a - 0, seen b a/2 1, gone b a 0, seen b a/3 1")));
        assert!(!is_valid("put a a/1 1, put a a/2 1, seen b a/1 1, end a - 0, gone b a 0, seen b a/2 1"));
    }
}
