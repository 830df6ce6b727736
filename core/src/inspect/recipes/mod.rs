//! Recognises a coordination recipe from its znode layout, and determines its holders and waiters. Detection uses only
//! the names, owners and data of znodes.

mod names;
mod queue;
mod scan;
mod schedule;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};

use names::{ContenderKind, ContenderName, ContenderSortKey, is_guid, is_receipt, item_framework};

pub use names::{
    DetectedRecipeLibrary, KAZOO_SEMAPHORE_SUFFIX, LockMode, is_curator_lease, is_kazoo_lease, kazoo_semaphore_path,
};
pub use queue::{is_dead_letter, owning_queue};
pub use scan::{DetectedRecipe, DetectedRecipeZnode, RecipeScanZnodeSource, RecipeScanner};
pub use schedule::is_schedule_status;

/// The attributes of a child znode that recipe detection uses.
#[derive(Debug, Clone, Copy)]
pub struct RecipeDetectionChildZnode<'a> {
    pub name: &'a str,
    pub is_ephemeral: bool,
    pub data: &'a [u8],
}

/// A recipe that can be recognised from its znodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecipeKind {
    Lock(DetectedRecipeLibrary),
    ReadWriteLock(DetectedRecipeLibrary),
    /// A semaphore, with the children `locks` and `leases`. `locks` may be missing while no contender waits.
    Semaphore,
    /// Kazoo's semaphore, whose children are its leases. Its waiters queue in a lock next to it.
    KazooSemaphore,
    Latch(DetectedRecipeLibrary),
    Queue(DetectedRecipeLibrary),
    /// Kazoo's `LockingQueue`, with the children `entries` and `taken`.
    LockingQueue,
    /// One service of a service registry, whose children are its instances.
    Service,
    /// A double barrier, with a `ready` child and members named by GUIDs.
    DoubleBarrier,
    Group,
    /// A counter stored as a 4- or 8-byte integer, with its value.
    Counter(i64),
    /// A master-worker cluster, with the children `workers`, `tasks` and `assign`, and `master` while a master is
    /// elected.
    MasterWorker,
    /// A cron schedule, with its status as data and the child `runners`.
    Schedule,
}

impl RecipeKind {
    /// Returns the display name of the recipe, such as `lock`.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Lock(_) => "lock",
            Self::ReadWriteLock(_) => "read-write lock",
            Self::Semaphore | Self::KazooSemaphore => "semaphore",
            Self::Schedule => "schedule",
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

    /// Returns the display name, followed by the library if the naming scheme identifies one, such as `lock (Kazoo)`.
    pub fn name(self) -> String {
        let framework = match self {
            Self::Lock(of) | Self::ReadWriteLock(of) | Self::Latch(of) | Self::Queue(of) => of,
            Self::Semaphore | Self::Service => DetectedRecipeLibrary::Curator,
            Self::LockingQueue | Self::KazooSemaphore => DetectedRecipeLibrary::Kazoo,
            Self::DoubleBarrier | Self::Group | Self::Counter(_) | Self::MasterWorker | Self::Schedule => {
                return self.kind().to_owned();
            }
        };
        format!("{} ({framework:?})", self.kind())
    }
}

/// The fixed child names that [`detect_by_names`] checks. A caller that passes only a sample of the children must add
/// each of these that exists.
pub const WELL_KNOWN_CHILD_NAMES: [&str; 8] =
    ["workers", "tasks", "assign", "locks", "leases", "entries", "taken", "ready"];

/// Detects a recipe from the names of a znode's children alone. Returns `None` if the names are inconclusive.
pub fn detect_by_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<RecipeKind> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let has = |wanted: &[&str]| wanted.iter().all(|name| names.contains(name));
    if has(&["workers", "tasks", "assign"]) {
        return Some(RecipeKind::MasterWorker);
    }
    if has(&["locks", "leases"]) {
        return Some(RecipeKind::Semaphore);
    }
    if has(&["entries", "taken"]) {
        return Some(RecipeKind::LockingQueue);
    }
    let contenders: Vec<ContenderName> = names.iter().filter_map(|name| ContenderName::parse(name)).collect();
    if let Some(first) = contenders.first() {
        return detect_by_contenders(first.framework, &contenders);
    }
    let items: BTreeSet<DetectedRecipeLibrary> = names.iter().filter_map(|name| item_framework(name)).collect();
    if let (Some(framework), 1) = (items.first(), items.len()) {
        return Some(RecipeKind::Queue(*framework));
    }
    let is_barrier = names.contains("ready") && names.iter().all(|name| *name == "ready" || is_guid(name));
    is_barrier.then_some(RecipeKind::DoubleBarrier)
}

/// Detects a lock or an election from its contenders. Returns `None` if frameworks or recipes are mixed under one
/// znode, because the holder is then undefined.
fn detect_by_contenders(framework: DetectedRecipeLibrary, contenders: &[ContenderName]) -> Option<RecipeKind> {
    let kinds: BTreeSet<ContenderKind> = contenders.iter().map(|contender| contender.kind).collect();
    if contenders.iter().any(|contender| contender.framework != framework) {
        return None;
    }
    let kinds: Vec<ContenderKind> = kinds.into_iter().collect();
    match kinds[..] {
        [ContenderKind::Lock] => Some(RecipeKind::Lock(framework)),
        [ContenderKind::Lead] => Some(RecipeKind::Latch(framework)),
        // Kazoo's write locks use the same names as its exclusive locks.
        [ContenderKind::Lock, ContenderKind::Read] if framework == DetectedRecipeLibrary::Kazoo => {
            Some(RecipeKind::ReadWriteLock(framework))
        }
        [ContenderKind::Read | ContenderKind::Write] | [ContenderKind::Read, ContenderKind::Write] => {
            Some(RecipeKind::ReadWriteLock(framework))
        }
        _ => None,
    }
}

/// Returns whether `name` is the name of a queue item.
fn is_item(name: &str) -> bool {
    item_framework(name).is_some()
}

/// Detects a recipe from a znode's data and its children's owners and data. Used when the names are inconclusive.
pub fn detect_by_contents(data: &[u8], children: &[RecipeDetectionChildZnode<'_>]) -> Option<RecipeKind> {
    if children.is_empty() {
        return counter(data).map(RecipeKind::Counter);
    }
    if children.iter().all(|child| is_instance(child)) {
        return Some(RecipeKind::Service);
    }
    // Contenders whose names did not identify a single recipe must not be reported as a group.
    if children.iter().any(|child| ContenderName::parse(child.name).is_some()) {
        return None;
    }
    children.iter().all(|child| child.is_ephemeral && !is_receipt(child.name)).then_some(RecipeKind::Group)
}

/// Returns whether the child holds a Curator `ServiceInstance`: JSON with a service name, an address, and an id equal
/// to the znode's name.
fn is_instance(child: &RecipeDetectionChildZnode<'_>) -> bool {
    let Ok(instance) = serde_json::from_slice::<serde_json::Value>(child.data) else { return false };
    instance["name"].is_string() && instance["id"] == child.name && instance.get("address").is_some()
}

/// Decodes a 4- or 8-byte big-endian counter. Only values whose first byte is `0x00` or `0xff` are accepted, because
/// larger ones cannot be distinguished from text or other data.
fn counter(data: &[u8]) -> Option<i64> {
    let number = match data.len() {
        4 => i64::from(i32::from_be_bytes(data.try_into().ok()?)),
        8 => i64::from_be_bytes(data.try_into().ok()?),
        _ => return None,
    };
    let is_small = matches!(data.first(), Some(0 | 0xff));
    is_small.then_some(number)
}

/// The role of a znode within a recipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecipeZnodeRole {
    Holds,
    Leads,
    Waits,
    /// An unordered participant: a member of a group or barrier, a service instance, or a worker.
    Member,
    /// A worker that is shutting down.
    Draining,
    /// A queue item or task that a consumer is processing.
    Taken,
    /// A task or queue item that is not due yet.
    Delayed,
    /// A task that waits for another attempt.
    Retrying,
    Done,
    Failed,
    Cancelled,
    /// A failed task or queue item that can be requeued.
    DeadLetter,
    /// The next tick (scheduled start time) of a cron schedule.
    Next,
    /// The next tick of a schedule, if it should have started more than a minute ago.
    Overdue,
    Running,
    /// A scheduled run whose runner died or lost the leadership.
    Interrupted,
    /// One or more ticks of a schedule for which no run was started.
    Missed,
}

impl RecipeZnodeRole {
    pub fn name(self) -> &'static str {
        match self {
            Self::Holds => "holds",
            Self::Leads => "leads",
            Self::Waits => "waits",
            Self::Member => "member",
            Self::Taken => "taken",
            Self::Draining => "draining",
            Self::Delayed => "delayed",
            Self::Retrying => "retrying",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::DeadLetter => "dead",
            Self::Next => "next",
            Self::Overdue => "overdue",
            Self::Running => "running",
            Self::Interrupted => "interrupted",
            Self::Missed => "missed",
        }
    }
}

/// Returns whether `name` is a contender whose name does not give its position. Such contenders are ordered by their
/// creation zxid.
fn lacks_position(name: &str) -> bool {
    ContenderName::parse(name).is_some_and(|contender| contender.position == ContenderSortKey::Unknown)
}

/// Sorts the contenders into queue order and assigns each its role.
///
/// `created` gives the creation zxid of contenders whose names have no position. Such contenders are dropped if they
/// are missing from `created`, as are names that are not contenders.
fn assign_roles<'a>(
    recipe: RecipeKind,
    names: impl IntoIterator<Item = &'a str>,
    created: &BTreeMap<String, i64>,
) -> Vec<(RecipeZnodeRole, &'a str)> {
    let position = |name: &str, contender: ContenderName| match contender.position {
        ContenderSortKey::Unknown => created.get(name).copied().map(ContenderSortKey::CreationZxid),
        known => Some(known),
    };
    let of = |name| {
        ContenderName::parse(name).and_then(|contender| Some((position(name, contender)?, (contender.kind, name))))
    };
    let mut queue: Vec<(ContenderSortKey, (ContenderKind, &str))> = names.into_iter().filter_map(of).collect();
    // A Curator writer that also takes the read lock gives both znodes the same position (CURATOR-621).
    queue.sort_by_key(|(key, (kind, _))| (*key, *kind == ContenderKind::Read));
    let first = queue.first().map(|(key, _)| *key);
    let mut only_readers = true;
    let roles = queue.into_iter().enumerate().map(|(position, (key, (kind, name)))| {
        only_readers &= kind == ContenderKind::Read;
        let role = match recipe {
            RecipeKind::Latch(_) if position == 0 => RecipeZnodeRole::Leads,
            RecipeKind::ReadWriteLock(_) if Some(key) == first => RecipeZnodeRole::Holds,
            _ if position == 0 || only_readers => RecipeZnodeRole::Holds,
            _ => RecipeZnodeRole::Waits,
        };
        (role, name)
    });
    roles.collect()
}

#[cfg(test)]
mod tests {
    use super::DetectedRecipeLibrary::{Curator, Kazoo, ZooKeeper};
    use super::RecipeZnodeRole::{Holds, Leads, Waits};
    use super::*;

    fn named(marker: &str, sequence: i32) -> String {
        format!("_c_01234567-89ab-cdef-0123-456789abcdef-{marker}{sequence:010}")
    }

    fn kazoo(marker: &str, sequence: i32) -> String {
        format!("0123456789abcdef0123456789abcdef{marker}{sequence:010}")
    }

    fn recognised(names: &[String]) -> Option<RecipeKind> {
        detect_by_names(names.iter().map(String::as_str))
    }

    #[test]
    fn detects_recipes_by_child_names() {
        let words = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        let table = [
            (vec![named("lock-", 1), named("lock-", 2)], Some(RecipeKind::Lock(Curator))),
            (vec![kazoo("__lock__", 1)], Some(RecipeKind::Lock(Kazoo))),
            (words(&["x-1f-0000000001"]), Some(RecipeKind::Lock(ZooKeeper))),
            (vec![named("__READ__", 1), named("__WRIT__", 2)], Some(RecipeKind::ReadWriteLock(Curator))),
            (vec![kazoo("__rlock__", 1), kazoo("__lock__", 2)], Some(RecipeKind::ReadWriteLock(Kazoo))),
            (words(&["locks", "leases"]), Some(RecipeKind::Semaphore)),
            (vec![named("latch-", 1)], Some(RecipeKind::Latch(Curator))),
            (words(&["queue-0000000001"]), Some(RecipeKind::Queue(Curator))),
            (words(&["entry-100-0000000001"]), Some(RecipeKind::Queue(Kazoo))),
            (words(&["entries", "taken"]), Some(RecipeKind::LockingQueue)),
            (words(&["0123456789abcdef0123456789abcdef", "ready"]), Some(RecipeKind::DoubleBarrier)),
            (words(&["assign", "master", "tasks", "workers"]), Some(RecipeKind::MasterWorker)),
            (words(&["assign", "tasks", "workers"]), Some(RecipeKind::MasterWorker)),
            // Contenders or items that do not coordinate with each other are not one recipe.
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
    fn detects_recipes_by_data_and_owners() {
        let child = |name, is_ephemeral, data| RecipeDetectionChildZnode { name, is_ephemeral, data };
        let instance = br#"{"name":"search","id":"i-1","address":"10.0.0.1","port":80,"serviceType":"DYNAMIC"}"#;
        assert_eq!(detect_by_contents(b"", &[child("i-1", true, instance)]), Some(RecipeKind::Service));
        assert_eq!(detect_by_contents(b"", &[child("i-2", true, instance)]), Some(RecipeKind::Group));
        assert_eq!(detect_by_contents(b"", &[child("a", true, b""), child("b", true, b"x")]), Some(RecipeKind::Group));
        assert_eq!(detect_by_contents(b"", &[child("a", true, b""), child("b", false, b"x")]), None);
        // Regression test: Curator and Kazoo lock contenders under one znode were reported as a group.
        let (curator_name, kazoo_name) = (named("lock-", 1), kazoo("__lock__", 2));
        assert_eq!(detect_by_contents(b"", &[child(&curator_name, true, b""), child(&kazoo_name, true, b"")]), None);
        assert_eq!(detect_by_contents(&[0, 0, 1, 0], &[]), Some(RecipeKind::Counter(256)));
        assert_eq!(detect_by_contents(&(-1_i64).to_be_bytes(), &[]), Some(RecipeKind::Counter(-1)));
        assert_eq!(detect_by_contents(b"", &[child("_r_01234567-89ab-cdef-0123-456789abcdef", true, b"")]), None);
        assert_eq!(detect_by_contents(b"2026", &[]), None);
        assert_eq!(detect_by_contents(b"", &[]), None);
    }

    #[test]
    fn readers_hold_together_until_the_first_writer() {
        let names = [named("__READ__", 4), named("__WRIT__", 3), named("__READ__", 2), named("__READ__", 1)];
        let roles =
            assign_roles(RecipeKind::ReadWriteLock(Curator), names.iter().map(String::as_str), &BTreeMap::new());
        let expected = [(Holds, 3), (Holds, 2), (Waits, 1), (Waits, 0)];
        assert_eq!(roles, expected.map(|(role, at)| (role, names[at].as_str())));
        let writer = [named("__WRIT__", 1), named("__READ__", 2)];
        let roles =
            assign_roles(RecipeKind::ReadWriteLock(Curator), writer.iter().map(String::as_str), &BTreeMap::new());
        assert_eq!(roles.iter().map(|(role, _)| *role).collect::<Vec<_>>(), [Holds, Waits]);
    }

    /// Regression test: a Curator writer that also takes the read lock gives both znodes the same sequence number. If
    /// the read znode's name sorted first, the writer was shown as waiting.
    #[test]
    fn writer_that_also_reads_holds_both_locks() {
        let names = [named("__READ__", 1), named("__WRIT__", 1), named("__READ__", 2)];
        let lock = RecipeKind::ReadWriteLock(Curator);
        let roles = assign_roles(lock, names.iter().map(String::as_str), &BTreeMap::new());
        let expected = [(Holds, 1), (Holds, 0), (Waits, 2)];
        assert_eq!(roles, expected.map(|(role, at)| (role, names[at].as_str())));
    }

    #[test]
    fn first_latch_contender_is_the_leader() {
        let names = [named("latch-", i32::MAX), "_c_01234567-89ab-cdef-0123-456789abcdef-latch--2147483648".to_owned()];
        let created = names.iter().cloned().zip([7, 9]).collect();
        let roles = assign_roles(RecipeKind::Latch(Curator), names.iter().rev().map(String::as_str), &created);
        assert_eq!(roles, [(Leads, names[0].as_str()), (Waits, names[1].as_str())]);
    }
}
