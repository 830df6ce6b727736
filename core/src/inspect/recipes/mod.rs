//! Recognises a coordination recipe by its layout, and says who holds and who waits. It never knows more of a recipe
//! than names, owners and data.

mod gather;
mod names;

use std::collections::{BTreeMap, BTreeSet};

use names::{Aim, Place, Turn, is_guid, item};

pub(crate) use gather::{Entry, Finding, Look, Znodes};
pub(crate) use names::Framework;

/// A child, as far as it has been looked at.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Child<'a> {
    pub(crate) name: &'a str,
    pub(crate) is_ephemeral: bool,
    pub(crate) data: &'a [u8],
}

/// What a znode is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipe {
    Lock(Framework),
    ReadWriteLock(Framework),
    /// `locks` and `leases`.
    Semaphore,
    Latch(Framework),
    Queue(Framework),
    /// Kazoo's, with `entries` and `taken`.
    LockingQueue,
    /// One service of a registry: its instances.
    Service,
    /// `ready`, and members with GUIDs for names.
    DoubleBarrier,
    Group,
    /// A number of 4 or 8 bytes.
    Counter(i64),
    /// `master`, `workers`, `tasks` and `assign`.
    MasterWorker,
}

impl Recipe {
    /// What it is called.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Lock(_) => "lock",
            Self::ReadWriteLock(_) => "read-write lock",
            Self::Semaphore => "semaphore",
            Self::Latch(_) => "election",
            Self::Queue(_) => "queue",
            Self::LockingQueue => "locking queue",
            Self::Service => "service registry",
            Self::DoubleBarrier => "double barrier",
            Self::Group => "group",
            Self::Counter(_) => "counter",
            Self::MasterWorker => "master-worker cluster",
        }
    }

    /// What it is called, and whose names it has.
    pub(crate) fn name(self) -> String {
        let framework = match self {
            Self::Lock(of) | Self::ReadWriteLock(of) | Self::Latch(of) | Self::Queue(of) => of,
            Self::Semaphore | Self::Service => Framework::Curator,
            Self::LockingQueue => Framework::Kazoo,
            Self::DoubleBarrier | Self::Group | Self::Counter(_) | Self::MasterWorker => return self.kind().to_owned(),
        };
        format!("{} ({framework:?})", self.kind())
    }
}

/// What a znode is by the names of its children alone. `None`: more must be known, or it is none.
pub(crate) fn by_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<Recipe> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let has = |wanted: &[&str]| wanted.iter().all(|name| names.contains(name));
    if has(&["workers", "tasks", "assign"]) {
        return Some(Recipe::MasterWorker);
    }
    if has(&["locks", "leases"]) {
        return Some(Recipe::Semaphore);
    }
    if has(&["entries", "taken"]) {
        return Some(Recipe::LockingQueue);
    }
    let turns: Vec<Turn> = names.iter().filter_map(|name| Turn::of(name)).collect();
    if let Some(first) = turns.first() {
        return of_turns(first.framework, &turns);
    }
    let items: BTreeSet<Framework> = names.iter().filter_map(|name| item(name)).collect();
    if let (Some(framework), 1) = (items.first(), items.len()) {
        return Some(Recipe::Queue(*framework));
    }
    let is_barrier = names.contains("ready") && names.iter().all(|name| *name == "ready" || is_guid(name));
    is_barrier.then_some(Recipe::DoubleBarrier)
}

/// Nothing when two frameworks, or two recipes, have got into one directory: who holds is then not to be known.
fn of_turns(framework: Framework, turns: &[Turn]) -> Option<Recipe> {
    let aims: BTreeSet<Aim> = turns.iter().map(|turn| turn.aim).collect();
    if turns.iter().any(|turn| turn.framework != framework) {
        return None;
    }
    let aims: Vec<Aim> = aims.into_iter().collect();
    match aims[..] {
        [Aim::Lock] => Some(Recipe::Lock(framework)),
        [Aim::Lead] => Some(Recipe::Latch(framework)),
        // Kazoo's writers have the names of its locks.
        [Aim::Lock, Aim::Read] if framework == Framework::Kazoo => Some(Recipe::ReadWriteLock(framework)),
        [Aim::Read | Aim::Write] | [Aim::Read, Aim::Write] => Some(Recipe::ReadWriteLock(framework)),
        _ => None,
    }
}

/// Whether it is the name of a queue's item.
fn is_item(name: &str) -> bool {
    item(name).is_some()
}

/// What a znode is by its data, and by owners and data of its children, when names do not tell.
pub(crate) fn by_contents(data: &[u8], children: &[Child<'_>]) -> Option<Recipe> {
    if children.is_empty() {
        return counter(data).map(Recipe::Counter);
    }
    if children.iter().all(|child| is_instance(child)) {
        return Some(Recipe::Service);
    }
    // Those who take turns are no group: when their names do not tell the recipe, nobody can say who holds.
    if children.iter().any(|child| Turn::of(child.name).is_some()) {
        return None;
    }
    children.iter().all(|child| child.is_ephemeral).then_some(Recipe::Group)
}

/// Curator's `ServiceInstance`, as JSON: it names its service, and its id is the znode's name.
fn is_instance(child: &Child<'_>) -> bool {
    let Ok(instance) = serde_json::from_slice::<serde_json::Value>(child.data) else { return false };
    instance["name"].is_string() && instance["id"] == child.name && instance.get("address").is_some()
}

/// A number in big-endian bytes that is not text. Only numbers that are small for their length are unmistakable: others look like any four
/// or eight bytes.
fn counter(data: &[u8]) -> Option<i64> {
    let number = match data.len() {
        4 => i64::from(i32::from_be_bytes(data.try_into().ok()?)),
        8 => i64::from_be_bytes(data.try_into().ok()?),
        _ => return None,
    };
    let is_small = matches!(data.first(), Some(0 | 0xff));
    is_small.then_some(number)
}

/// What somebody, or something, does at a recipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Holds,
    Leads,
    Waits,
    /// Is in, without a turn: of a group, a barrier, a registry, a cluster's workers.
    Member,
    /// Is being worked on.
    Taken,
    Done,
}

impl Part {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Holds => "holds",
            Self::Leads => "leads",
            Self::Waits => "waits",
            Self::Member => "member",
            Self::Taken => "taken",
            Self::Done => "done",
        }
    }
}

/// Whether it takes turns, and its name does not tell when: then the transaction tells that has created it.
fn is_placeless(name: &str) -> bool {
    Turn::of(name).is_some_and(|turn| turn.place == Place::Unknown)
}

/// Who holds and who waits among those who take turns, in the order of their turns. Names that take none are left out, and so are those that tell
/// no place and are not among `created`, with the zxids of their creation.
fn turns<'a>(
    recipe: Recipe,
    names: impl IntoIterator<Item = &'a str>,
    created: &BTreeMap<String, i64>,
) -> Vec<(Part, &'a str)> {
    let place = |name: &str, turn: Turn| match turn.place {
        Place::Unknown => created.get(name).copied().map(Place::Created),
        known => Some(known),
    };
    let of = |name| Turn::of(name).and_then(|turn| Some((place(name, turn)?, (turn.aim, name))));
    let mut queue: Vec<(Place, (Aim, &str))> = names.into_iter().filter_map(of).collect();
    queue.sort_by_key(|(place, _)| *place);
    let mut only_readers = true;
    let parts = queue.into_iter().enumerate().map(|(place, (_, (aim, name)))| {
        only_readers &= aim == Aim::Read;
        let part = match recipe {
            Recipe::Latch(_) if place == 0 => Part::Leads,
            _ if place == 0 || only_readers => Part::Holds,
            _ => Part::Waits,
        };
        (part, name)
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(marker: &str, sequence: i32) -> String {
        format!("_c_01234567-89ab-cdef-0123-456789abcdef-{marker}{sequence:010}")
    }

    fn kazoo(marker: &str, sequence: i32) -> String {
        format!("0123456789abcdef0123456789abcdef{marker}{sequence:010}")
    }

    fn recognised(names: &[String]) -> Option<Recipe> {
        by_names(names.iter().map(String::as_str))
    }

    #[test]
    fn names_alone_tell_most() {
        let words = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        let table = [
            (vec![named("lock-", 1), named("lock-", 2)], Some(Recipe::Lock(Framework::Curator))),
            (vec![kazoo("__lock__", 1)], Some(Recipe::Lock(Framework::Kazoo))),
            (words(&["x-1f-0000000001"]), Some(Recipe::Lock(Framework::ZooKeeper))),
            (vec![named("__READ__", 1), named("__WRIT__", 2)], Some(Recipe::ReadWriteLock(Framework::Curator))),
            (vec![kazoo("__rlock__", 1), kazoo("__lock__", 2)], Some(Recipe::ReadWriteLock(Framework::Kazoo))),
            (words(&["locks", "leases"]), Some(Recipe::Semaphore)),
            (vec![named("latch-", 1)], Some(Recipe::Latch(Framework::Curator))),
            (words(&["queue-0000000001"]), Some(Recipe::Queue(Framework::Curator))),
            (words(&["entry-100-0000000001"]), Some(Recipe::Queue(Framework::Kazoo))),
            (words(&["entries", "taken"]), Some(Recipe::LockingQueue)),
            (words(&["0123456789abcdef0123456789abcdef", "ready"]), Some(Recipe::DoubleBarrier)),
            (words(&["assign", "master", "tasks", "workers"]), Some(Recipe::MasterWorker)),
            (words(&["assign", "tasks", "workers"]), Some(Recipe::MasterWorker)),
            // What does not exclude each other is no one recipe.
            (vec![named("lock-", 1), kazoo("__lock__", 2)], None),
            (vec![named("lock-", 1), named("latch-", 2)], None),
            (words(&["queue-0000000001", "entry-100-0000000001"]), None),
            (words(&["ready", "steady"]), None),
            (words(&["config", "task-0000000001"]), None),
            (Vec::new(), None),
        ];
        for (names, expected) in table {
            assert_eq!(recognised(&names), expected, "{names:?}");
        }
    }

    #[test]
    fn contents_tell_the_rest() {
        let child = |name, is_ephemeral, data| Child { name, is_ephemeral, data };
        let instance = br#"{"name":"search","id":"i-1","address":"10.0.0.1","port":80,"serviceType":"DYNAMIC"}"#;
        assert_eq!(by_contents(b"", &[child("i-1", true, instance)]), Some(Recipe::Service));
        assert_eq!(by_contents(b"", &[child("i-2", true, instance)]), Some(Recipe::Group));
        assert_eq!(by_contents(b"", &[child("a", true, b""), child("b", true, b"x")]), Some(Recipe::Group));
        assert_eq!(by_contents(b"", &[child("a", true, b""), child("b", false, b"x")]), None);
        // Curator's lock and Kazoo's in one directory were called a group.
        let (curators, kazoos) = (named("lock-", 1), kazoo("__lock__", 2));
        assert_eq!(by_contents(b"", &[child(&curators, true, b""), child(&kazoos, true, b"")]), None);
        assert_eq!(by_contents(&[0, 0, 1, 0], &[]), Some(Recipe::Counter(256)));
        assert_eq!(by_contents(&(-1_i64).to_be_bytes(), &[]), Some(Recipe::Counter(-1)));
        assert_eq!(by_contents(b"2026", &[]), None);
        assert_eq!(by_contents(b"", &[]), None);
    }

    #[test]
    fn readers_hold_together_until_the_first_writer() {
        let names = [named("__READ__", 4), named("__WRIT__", 3), named("__READ__", 2), named("__READ__", 1)];
        let parts =
            turns(Recipe::ReadWriteLock(Framework::Curator), names.iter().map(String::as_str), &BTreeMap::new());
        let expected = [(Part::Holds, 3), (Part::Holds, 2), (Part::Waits, 1), (Part::Waits, 0)];
        assert_eq!(parts, expected.map(|(part, at)| (part, names[at].as_str())));
        let writer = [named("__WRIT__", 1), named("__READ__", 2)];
        let parts =
            turns(Recipe::ReadWriteLock(Framework::Curator), writer.iter().map(String::as_str), &BTreeMap::new());
        assert_eq!(parts.iter().map(|(part, _)| *part).collect::<Vec<_>>(), [Part::Holds, Part::Waits]);
    }

    #[test]
    fn the_first_in_line_leads() {
        let names = [named("latch-", i32::MAX), "_c_01234567-89ab-cdef-0123-456789abcdef-latch--2147483648".to_owned()];
        let created = names.iter().cloned().zip([7, 9]).collect();
        let parts = turns(Recipe::Latch(Framework::Curator), names.iter().rev().map(String::as_str), &created);
        assert_eq!(parts, [(Part::Leads, names[0].as_str()), (Part::Waits, names[1].as_str())]);
    }
}
