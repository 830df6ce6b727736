//! Sequence numbers that order the children of a znode, even after the server's counter overflows.
//!
//! The server's per-parent counter stops at 2147483647. After that, every sequential child gets that same number, or a
//! negative one if other creates are in flight, so names no longer give an order. Zxids still do. Children created
//! after the overflow are therefore ordered by a *synthetic* number derived from a zxid.

use menagerie_core::wire::{Stat, Zxid};

/// The sort key of a sequential znode: either the server's sequence number or a synthetic one.
pub(crate) type SequenceNumber = u128;

/// The value at which the server's sequence counter stops.
const COUNTER_MAX: SequenceNumber = i32::MAX as SequenceNumber;

/// Offset added to a zxid so that synthetic numbers start with 9, and have 24 digits including their index. They then
/// sort after the server's 10-digit numbers even when compared as text.
const SYNTHETIC_BASE: u64 = 9_000_000_000_000_000_000;
/// How many znodes can be numbered from one zxid. Such synthetic numbers replace the server's sequence numbers once its
/// counter has overflowed.
const NUMBERS_PER_ZXID: SequenceNumber = 100_000;

/// Parses the sequence suffix of a znode name. Negative numbers sort after `i32::MAX`, which is the order in which the
/// server assigns them.
pub(crate) fn parse(digits: &str) -> Option<SequenceNumber> {
    if digits.starts_with('+') {
        return None;
    }
    let from_counter = digits.parse::<i32>().map(|number| SequenceNumber::from(number.cast_unsigned()));
    // Accept longer numbers only in the synthetic range. Others have a different meaning, such as a queue priority
    // followed by a sequence number.
    let parse_synthetic = || {
        digits
            .parse()
            .ok()
            .filter(|number| (synthetic_number(Zxid(0), 0)..synthetic_number(Zxid(i64::MAX), 0)).contains(number))
    };
    from_counter.ok().or_else(parse_synthetic)
}

/// Returns `true` if `number` came from the server's counter before it overflowed.
///
/// Such a number is reused if the parent znode is recreated. A synthetic number is never reused.
pub(crate) fn is_from_counter(number: SequenceNumber) -> bool {
    number < COUNTER_MAX
}

/// Returns `true` if the server assigned `number` after its counter overflowed, so that it may not be unique.
pub(crate) fn is_overflowed(number: SequenceNumber) -> bool {
    (COUNTER_MAX..=SequenceNumber::from(u32::MAX)).contains(&number)
}

/// Returns `name` without its sequence suffix if `number` is an overflowed one, and `None` otherwise.
pub(crate) fn strip_overflowed_suffix(name: &str, number: SequenceNumber) -> Option<&str> {
    let digits = u32::try_from(number).ok().filter(|_| is_overflowed(number))?.cast_signed();
    name.strip_suffix(&digits.to_string())
}

/// Returns the synthetic number with zero-based `index` among the numbers derived from `zxid`.
pub(crate) fn synthetic_number(zxid: Zxid, index: usize) -> SequenceNumber {
    SequenceNumber::from(short_synthetic_number(zxid)) * NUMBERS_PER_ZXID + index as SequenceNumber
}

/// Returns a 19-digit sort key derived from `czxid`: a [`synthetic_number`] without its five index digits. It is unique
/// only if the caller creates at most one znode per transaction.
pub(crate) fn short_synthetic_number(czxid: Zxid) -> u64 {
    SYNTHETIC_BASE + czxid.0.unsigned_abs()
}

/// Returns how many numbers of the server's counter were skipped between the expected number `next` and the actual
/// `number`. Synthetic numbers are not consecutive, so they are not counted.
pub(crate) fn count_between(next: SequenceNumber, number: SequenceNumber) -> u32 {
    number.min(COUNTER_MAX).saturating_sub(next) as u32
}

/// Returns the next number of a znode's sequence counter. Until the counter overflows, that is the number of children
/// that were ever created.
pub(crate) fn children_created(parent: &Stat) -> SequenceNumber {
    // `cversion` counts creates and deletes, and `num_children` is their difference.
    SequenceNumber::from(parent.cversion.wrapping_add(parent.num_children).cast_unsigned() / 2)
}

/// Returns the sequence suffix that lets a new znode take the queue position of an old one, given the old znode's
/// suffix `digits` and its `czxid`. The suffix stays the same, unless it was assigned after the counter overflowed.
pub(crate) fn replacement_digits(digits: &str, czxid: Zxid) -> String {
    if parse(digits).is_some_and(is_overflowed) { synthetic_number(czxid, 0).to_string() } else { digits.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_increasing_past_counter_overflow() {
        let synthetic = [(1, 0), (1, 1), (2, 0)].map(|(zxid, index)| synthetic_number(Zxid(zxid), index).to_string());
        let server = ["0000000000", "2147483646", "2147483647", "-2147483648", "-2147483647"];
        let numbers: Vec<_> = server.into_iter().chain(synthetic.iter().map(String::as_str)).map(parse).collect();
        assert!(numbers.is_sorted_by(|one, next| one < next), "{numbers:?}");
        let overflowed: Vec<_> = numbers.into_iter().flatten().map(is_overflowed).collect();
        assert_eq!(overflowed, [false, false, true, true, true, false, false, false]);
        for text in ["", "x", "+1", "1x", "-", "2147483648", "1000000050000000042"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn only_overflowed_suffixes_are_stripped() {
        for (digits, expected) in [("2147483647", Some("a-")), ("-2147483648", Some("a-")), ("0000000001", None)] {
            let name = format!("a-{digits}");
            assert_eq!(parse(digits).and_then(|number| strip_overflowed_suffix(&name, number)), expected, "{name}");
        }
    }

    #[test]
    fn replacement_keeps_its_position_in_the_order() {
        let czxid = Zxid(0x7_0000_0001);
        assert_eq!(replacement_digits("0000000042", czxid), "0000000042");
        let replacement = replacement_digits("2147483647", czxid);
        assert_eq!(parse(&replacement), Some(synthetic_number(czxid, 0)));
        assert_eq!(replacement_digits(&replacement, Zxid(0x8_0000_0001)), replacement);
        assert!(replacement.as_str() > "2147483647", "must also sort last as text");
    }
}
