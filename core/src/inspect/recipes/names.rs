//! What the names of znodes tell of who made them. It never knows what a server is.

/// Who takes turns under such names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Framework {
    /// Apache Curator's names, which are ours by default.
    Curator,
    /// Kazoo's.
    Kazoo,
    /// Those of ZooKeeper's own recipes.
    ZooKeeper,
    /// Ours, where nobody else's do.
    Menagerie,
}

/// What a contender contends for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Aim {
    Lock,
    Read,
    Write,
    Lead,
    Lease,
}

/// A name that takes its turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Turn {
    pub(super) framework: Framework,
    pub(super) aim: Aim,
    pub(super) place: Place,
}

/// What a name tells of its place in the order of turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// The server's number.
    Counted(i64),
    /// That of the transaction that has created the znode, or the one whose place it has taken.
    Created(i64),
    /// Nothing: a directory counts to 2147483647, and gives all that is created then that number, or a negative one.
    Unknown,
}

impl Turn {
    /// Reads a contender's name: `_c_<uuid>-lock-0000000001` and its like.
    pub(super) fn of(name: &str) -> Option<Turn> {
        let table = [
            ("_c_", "-lock-", Framework::Curator, Aim::Lock),
            ("_c_", "-latch-", Framework::Curator, Aim::Lead),
            ("_c_", "-lease-", Framework::Curator, Aim::Lease),
            ("_c_", "-__READ__", Framework::Curator, Aim::Read),
            ("_c_", "-__WRIT__", Framework::Curator, Aim::Write),
            ("", "__rlock__", Framework::Kazoo, Aim::Read),
            ("", "__lock__", Framework::Kazoo, Aim::Lock),
            ("", "-lock-", Framework::ZooKeeper, Aim::Lock),
        ];
        let guid = table.into_iter().find_map(|(before, marker, framework, aim)| {
            let (guid, number) = name.strip_prefix(before)?.split_once(marker)?;
            is_guid(guid).then_some(Turn { framework, aim, place: place(number)? })
        });
        // `x-<session>-<sequence>`: `WriteLock` of ZooKeeper's own recipes.
        guid.or_else(|| {
            let (session, number) = name.strip_prefix("x-")?.split_once('-')?;
            let is_session = !session.is_empty() && session.bytes().all(|byte| byte.is_ascii_hexdigit());
            let turn = Turn { framework: Framework::ZooKeeper, aim: Aim::Lock, place: place(number)? };
            is_session.then_some(turn)
        })
    }
}

/// Whether it is an item of a queue, and whose.
pub(super) fn item(name: &str) -> Option<Framework> {
    let ends_in_sequence = |rest: &str| rest.len() >= 10 && rest.get(rest.len() - 10..).and_then(place).is_some();
    if name.strip_prefix("queue-").is_some_and(ends_in_sequence) {
        return Some(Framework::Curator);
    }
    if name.strip_prefix("item-").is_some_and(|rest| rest.matches('|').count() == 2 && ends_in_sequence(rest)) {
        return Some(Framework::Menagerie);
    }
    if name.strip_prefix("qn-").is_some_and(|rest| place(rest).is_some()) {
        return Some(Framework::ZooKeeper);
    }
    let (priority, number) = name.strip_prefix("entry-")?.split_once('-')?;
    let is_kazoo = priority.len() == 3 && priority.bytes().all(|byte| byte.is_ascii_digit());
    (is_kazoo && place(number).is_some()).then_some(Framework::Kazoo)
}

/// 32 hexadecimal digits, with the dashes of a UUID or without any.
pub(super) fn is_guid(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match text.len() {
        32 => digits(text),
        36 => text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(digits),
        _ => false,
    }
}

/// Reads the end of a name: the ten digits that a server appends, or eleven with a minus; or the 24 that our recipes write once it counts no
/// further, a 9, a zxid and five more.
fn place(digits: &str) -> Option<Place> {
    let positive = digits.strip_prefix('-').unwrap_or(digits);
    if !positive.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    match (positive.len(), digits.parse::<i64>()) {
        (10, Ok(number)) if (0..i64::from(i32::MAX)).contains(&number) => Some(Place::Counted(number)),
        (10, _) => Some(Place::Unknown),
        (24, _) => digits.strip_prefix('9')?.get(..18)?.parse().ok().map(Place::Created),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DASHED: &str = "01234567-89ab-cdef-0123-456789abcdef";
    const PLAIN: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn contenders_are_read_by_whose_names_they_have() {
        let table = [
            (format!("_c_{DASHED}-lock-0000000042"), Framework::Curator, Aim::Lock),
            (format!("_c_{DASHED}-latch-0000000042"), Framework::Curator, Aim::Lead),
            (format!("_c_{DASHED}-lease-0000000042"), Framework::Curator, Aim::Lease),
            (format!("_c_{DASHED}-__READ__0000000042"), Framework::Curator, Aim::Read),
            (format!("_c_{DASHED}-__WRIT__0000000042"), Framework::Curator, Aim::Write),
            (format!("{PLAIN}__lock__0000000042"), Framework::Kazoo, Aim::Lock),
            (format!("{PLAIN}__rlock__0000000042"), Framework::Kazoo, Aim::Read),
            (format!("{DASHED}-lock-0000000042"), Framework::ZooKeeper, Aim::Lock),
            ("x-72057594037927936-0000000042".to_owned(), Framework::ZooKeeper, Aim::Lock),
        ];
        for (name, framework, aim) in table {
            assert_eq!(Turn::of(&name), Some(Turn { framework, aim, place: Place::Counted(42) }), "{name}");
        }
        for name in
            ["task-0000000042", "x-lock-0000000042", &format!("_c_{DASHED}-lock-42"), &format!("_c_{PLAIN}"), ""]
        {
            assert_eq!(Turn::of(name), None, "{name}");
        }
    }

    #[test]
    fn items_are_read_by_whose_names_they_have() {
        let table = [
            ("queue-0000000001", Some(Framework::Curator)),
            ("queue-|7|0000000001", Some(Framework::Curator)),
            ("qn-0000000001", Some(Framework::ZooKeeper)),
            ("entry-100-0000000001", Some(Framework::Kazoo)),
            ("entry-1-0000000001", None),
            ("item-100000000-000000000000||0000000001", Some(Framework::Menagerie)),
            ("item-0000000001", None),
            ("queue-x", None),
            ("qn-1", None),
        ];
        for (name, expected) in table {
            assert_eq!(item(name), expected, "{name}");
        }
    }

    #[test]
    fn names_tell_no_place_once_their_directory_has_counted_to_its_end() {
        let table = [
            ("2147483646", Some(Place::Counted(2_147_483_646))),
            ("2147483647", Some(Place::Unknown)),
            ("-2147483648", Some(Place::Unknown)),
            ("900000000000000001700000", Some(Place::Created(17))),
            ("42", None),
            ("", None),
        ];
        for (digits, expected) in table {
            assert_eq!(place(digits), expected, "{digits}");
        }
    }
}
