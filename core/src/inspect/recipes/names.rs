//! Parses the znode names that Curator, Kazoo, ZooKeeper's recipes and Menagerie give to contenders and queue items.

use crate::wire::path;

/// The suffix that turns the path of a Kazoo semaphore into the path of the lock in which its waiters queue.
pub const KAZOO_SEMAPHORE_SUFFIX: &str = "-__lock__";

/// The library whose naming scheme a znode follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DetectedRecipeLibrary {
    /// Apache Curator. Menagerie uses the same names by default.
    Curator,
    /// Kazoo, the Python client.
    Kazoo,
    /// The recipes that ship with ZooKeeper.
    ZooKeeper,
    /// Menagerie's own names, used where no other library has a suitable scheme.
    Menagerie,
}

/// The resource that a contender is queuing for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ContenderKind {
    Lock,
    Read,
    Write,
    Lead,
    Lease,
}

/// The way in which a contender holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockMode {
    Exclusive,
    /// A read lock, held together with the other readers that are ahead of the first writer.
    Shared,
}

impl LockMode {
    /// Returns the mode of the contender znode `name`, or `None` if it does not contend for a lock.
    pub fn of_contender(name: &str) -> Option<LockMode> {
        match ContenderName::parse(name)?.kind {
            ContenderKind::Lock | ContenderKind::Write => Some(LockMode::Exclusive),
            ContenderKind::Read => Some(LockMode::Shared),
            ContenderKind::Lead | ContenderKind::Lease => None,
        }
    }
}

/// The parsed name of a contender znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ContenderName {
    pub(super) framework: DetectedRecipeLibrary,
    pub(super) kind: ContenderKind,
    pub(super) position: ContenderSortKey,
}

/// A contender's position in the wait queue, as encoded in its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ContenderSortKey {
    /// The sequence number that the server assigned.
    Sequence(i64),
    /// The zxid that created the znode, or that created the znode it replaces. Used after the sequence counter has
    /// overflowed.
    CreationZxid(i64),
    /// No usable position. Once a parent's sequence counter reaches 2147483647, every new child gets that number or a
    /// negative one.
    Unknown,
}

impl ContenderName {
    /// Parses a contender name such as `_c_<uuid>-lock-0000000001`.
    pub(super) fn parse(name: &str) -> Option<ContenderName> {
        let table = [
            ("_c_", "-lock-", DetectedRecipeLibrary::Curator, ContenderKind::Lock),
            ("_c_", "-latch-", DetectedRecipeLibrary::Curator, ContenderKind::Lead),
            ("_c_", "-lease-", DetectedRecipeLibrary::Curator, ContenderKind::Lease),
            ("_c_", "-__READ__", DetectedRecipeLibrary::Curator, ContenderKind::Read),
            ("_c_", "-__WRIT__", DetectedRecipeLibrary::Curator, ContenderKind::Write),
            ("", "__rlock__", DetectedRecipeLibrary::Kazoo, ContenderKind::Read),
            ("", "__lock__", DetectedRecipeLibrary::Kazoo, ContenderKind::Lock),
            ("", "-lock-", DetectedRecipeLibrary::ZooKeeper, ContenderKind::Lock),
        ];
        let guid = table.into_iter().find_map(|(prefix, marker, framework, kind)| {
            let (guid, number) = name.strip_prefix(prefix)?.split_once(marker)?;
            is_guid(guid).then_some(ContenderName { framework, kind, position: position(number)? })
        });
        // `x-<session>-<sequence>` is the scheme of `WriteLock` in ZooKeeper's recipes. The session id is signed.
        guid.or_else(|| {
            let rest = name.strip_prefix("x-")?;
            let (session, number) = rest.trim_prefix('-').split_once('-')?;
            let is_session = !session.is_empty() && session.bytes().all(|byte| byte.is_ascii_hexdigit());
            let contender = ContenderName {
                framework: DetectedRecipeLibrary::ZooKeeper,
                kind: ContenderKind::Lock,
                position: position(number)?,
            };
            is_session.then_some(contender)
        })
    }
}

/// Returns the framework that uses `name` for a queue item, or `None` if it is not an item name.
pub(super) fn item_framework(name: &str) -> Option<DetectedRecipeLibrary> {
    // A dead letter gets the suffix `-<uuid>` if an older one has its name.
    let parts = name.split_at_checked(name.len().saturating_sub(37));
    let name = parts.filter(|(_, suffix)| suffix.strip_prefix('-').is_some_and(is_guid)).map_or(name, |(item, _)| item);
    let ends_in_sequence = |rest: &str| rest.len() >= 10 && rest.get(rest.len() - 10..).and_then(position).is_some();
    if name.strip_prefix("queue-").is_some_and(ends_in_sequence) {
        return Some(DetectedRecipeLibrary::Curator);
    }
    if name.strip_prefix("item-").is_some_and(|rest| rest.matches('|').count() == 2 && ends_in_sequence(rest)) {
        return Some(DetectedRecipeLibrary::Menagerie);
    }
    if name.strip_prefix("qn-").is_some_and(|rest| position(rest).is_some()) {
        return Some(DetectedRecipeLibrary::ZooKeeper);
    }
    let (priority, number) = name.strip_prefix("entry-")?.split_once('-')?;
    let is_kazoo = priority.len() == 3 && priority.bytes().all(|byte| byte.is_ascii_digit());
    (is_kazoo && position(number).is_some()).then_some(DetectedRecipeLibrary::Kazoo)
}

/// Returns the key that sorts due queue items into delivery order. An item's ID never affects that order, and its due
/// time does so only in Curator's delay queue.
pub(super) fn item_sort_key(name: &str) -> (&str, u64, &str) {
    let Some((head, sequence)) = name.rsplit_once('|') else { return (name, 0, "") };
    match head.split_once('|').map_or(head, |(stem, _)| stem) {
        stem @ "queue-" => (stem, item_due_ms(name).unwrap_or(0), sequence),
        stem => (stem.rsplit_once('-').map_or(stem, |(priority, _)| priority), 0, sequence),
    }
}

/// Returns the due time in a queue item's name, in milliseconds since the Unix epoch, or `None` if it has none.
///
/// Curator's ID queue and delay queue both use `queue-|<text>|<sequence>`. The text is taken as a due time if it has
/// the form of one: 11 hexadecimal digits for a current time, 8 for a time near zero, or the largest Java `long`.
pub(super) fn item_due_ms(name: &str) -> Option<u64> {
    let (stem, rest) = name.split_once('|')?;
    let hex = match (stem, rest.split_once('|')?.0) {
        ("queue-", text) if matches!(text.len(), 8 | 11) || text == "7FFFFFFFFFFFFFFF" => text,
        _ => stem.strip_prefix("item-")?.split_once('-')?.1,
    };
    u64::from_str_radix(hex, 16).ok().filter(|_| hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'A'..=b'F')))
}

/// Returns the path of the Kazoo semaphore whose waiters would queue at `lock_path`.
pub fn kazoo_semaphore_path(lock_path: &str) -> Option<&str> {
    lock_path.strip_suffix(KAZOO_SEMAPHORE_SUFFIX).filter(|semaphore| path::validate(semaphore).is_ok())
}

/// Returns whether `name` has the form of a lease of a Curator or Menagerie semaphore.
pub fn is_curator_lease(name: &str) -> bool {
    ContenderName::parse(name).is_some_and(|contender| contender.kind == ContenderKind::Lease)
}

/// Returns whether the semaphore lease `name` was created by Menagerie, which uses a version 8 UUID for leases. Curator
/// uses version 4.
pub(super) fn is_menagerie_lease(name: &str) -> bool {
    name.split('-').nth(2).is_some_and(|group| group.starts_with('8'))
}

/// Returns whether `name` has the form of a lease of a Kazoo semaphore.
pub fn is_kazoo_lease(name: &str) -> bool {
    name.len() == 32 && is_guid(name)
}

/// Returns whether `name` is a receipt: an ephemeral child that recipes such as the counter create with each write.
pub(super) fn is_receipt(name: &str) -> bool {
    name.strip_prefix("_r_").is_some_and(is_guid)
}

/// Returns whether `text` is 32 hexadecimal digits, either plain or with the dashes of a UUID.
pub(super) fn is_guid(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match text.len() {
        32 => digits(text),
        36 => text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(digits),
        _ => false,
    }
}

/// Parses the numeric suffix of a contender or item name. Returns `None` if it is not a sequence number.
///
/// A server appends ten digits, with a minus sign after an overflow. Once the counter has overflowed, Menagerie's
/// recipes write 24 digits instead: a 9, an 18-digit zxid, and five more digits.
fn position(digits: &str) -> Option<ContenderSortKey> {
    let positive = digits.trim_prefix('-');
    if !positive.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    match (positive.len(), digits.parse::<i64>()) {
        (10, Ok(number)) if (0..i64::from(i32::MAX)).contains(&number) => Some(ContenderSortKey::Sequence(number)),
        (10, _) => Some(ContenderSortKey::Unknown),
        (24, _) => digits.strip_prefix('9')?.get(..18)?.parse().ok().map(ContenderSortKey::CreationZxid),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DASHED: &str = "01234567-89ab-cdef-0123-456789abcdef";
    const PLAIN: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn parses_contender_names_of_each_framework() {
        let table = [
            (format!("_c_{DASHED}-lock-0000000042"), DetectedRecipeLibrary::Curator, ContenderKind::Lock),
            (format!("_c_{DASHED}-latch-0000000042"), DetectedRecipeLibrary::Curator, ContenderKind::Lead),
            (format!("_c_{DASHED}-lease-0000000042"), DetectedRecipeLibrary::Curator, ContenderKind::Lease),
            (format!("_c_{DASHED}-__READ__0000000042"), DetectedRecipeLibrary::Curator, ContenderKind::Read),
            (format!("_c_{DASHED}-__WRIT__0000000042"), DetectedRecipeLibrary::Curator, ContenderKind::Write),
            (format!("{PLAIN}__lock__0000000042"), DetectedRecipeLibrary::Kazoo, ContenderKind::Lock),
            (format!("{PLAIN}__rlock__0000000042"), DetectedRecipeLibrary::Kazoo, ContenderKind::Read),
            (format!("{DASHED}-lock-0000000042"), DetectedRecipeLibrary::ZooKeeper, ContenderKind::Lock),
            ("x-72057594037927936-0000000042".to_owned(), DetectedRecipeLibrary::ZooKeeper, ContenderKind::Lock),
        ];
        for (name, framework, kind) in table {
            let expected = ContenderName { framework, kind, position: ContenderSortKey::Sequence(42) };
            assert_eq!(ContenderName::parse(&name), Some(expected), "{name}");
        }
        for name in
            ["task-0000000042", "x-lock-0000000042", &format!("_c_{DASHED}-lock-42"), &format!("_c_{PLAIN}"), ""]
        {
            assert_eq!(ContenderName::parse(name), None, "{name}");
        }
    }

    /// Regression test: `WriteLock` prints the session id as a signed number, negative for server ids from 128.
    /// Such a contender was ignored, so the next waiter was shown as the holder.
    #[test]
    fn write_lock_contender_may_have_a_negative_session_id() {
        let contender = ContenderName::parse("x--72057594037927936-0000000042");
        assert_eq!(contender.map(|contender| contender.position), Some(ContenderSortKey::Sequence(42)));
    }

    #[test]
    fn parses_item_names_of_each_framework() {
        let table = [
            ("queue-0000000001", Some(DetectedRecipeLibrary::Curator)),
            ("queue-|7|0000000001", Some(DetectedRecipeLibrary::Curator)),
            ("qn-0000000001", Some(DetectedRecipeLibrary::ZooKeeper)),
            ("entry-100-0000000001", Some(DetectedRecipeLibrary::Kazoo)),
            ("entry-1-0000000001", None),
            ("item-100000000-000000000000||0000000001", Some(DetectedRecipeLibrary::Menagerie)),
            ("item-0000000001", None),
            ("queue-x", None),
            ("qn-1", None),
        ];
        for (name, expected) in table {
            assert_eq!(item_framework(name), expected, "{name}");
        }
    }

    #[test]
    fn overflowed_sequence_numbers_have_no_position() {
        let table = [
            ("2147483646", Some(ContenderSortKey::Sequence(2_147_483_646))),
            ("2147483647", Some(ContenderSortKey::Unknown)),
            ("-2147483648", Some(ContenderSortKey::Unknown)),
            ("900000000000000001700000", Some(ContenderSortKey::CreationZxid(17))),
            ("42", None),
            ("", None),
        ];
        for (digits, expected) in table {
            assert_eq!(position(digits), expected, "{digits}");
        }
    }
}
