//! The numbers that order what a directory holds: those that servers append to names, and those that come after them.
//!
//! A server counts the znodes created in a directory up to 2147483647. From then on each gets that number, or a negative one while others are on
//! their way, and the names tell no order any more. Their creation does: transactions do not run out. So whatever is created there counts as
//! having a number made of a zxid.

use menagerie_core::wire::Zxid;

/// A place in the order of a directory.
pub(crate) type Number = u128;

/// The number that a directory gives from then on to whatever is created in it.
const LAST: Number = i32::MAX as Number;

/// Numbers made of zxids have 24 digits and begin with a 9: who sorts names as text puts them behind the ten digits of a server, too.
const BEYOND: u64 = 9_000_000_000_000_000_000;
/// So many can be made of one zxid.
const OF_ONE: Number = 100_000;

/// Reads the digits of a name. Negative numbers follow the highest one, as the server has counted.
pub(crate) fn read(digits: &str) -> Option<Number> {
    if digits.starts_with('+') {
        return None;
    }
    let counted = digits.parse::<i32>().map(|number| Number::from(number.cast_unsigned()));
    // Longer ones are ours, or somebody else's: a queue's priority before a number, for example.
    let made = || digits.parse().ok().filter(|number| (beyond(Zxid(0), 0)..beyond(Zxid(i64::MAX), 0)).contains(number));
    counted.ok().or_else(made)
}

/// Whether a server has counted up to this number. A directory that is made again gives it again; one made of a zxid never comes back.
pub(crate) fn is_counted(number: Number) -> bool {
    number < LAST
}

/// Whether the directory had counted to its end when it gave this number, so that others may get it too.
pub(crate) fn is_spent(number: Number) -> bool {
    (LAST..=Number::from(u32::MAX)).contains(&number)
}

/// A name without its digits, if its directory had counted to its end.
pub(crate) fn stem(name: &str, number: Number) -> Option<&str> {
    let digits = u32::try_from(number).ok().filter(|_| is_spent(number))?.cast_signed();
    name.strip_suffix(&digits.to_string())
}

/// The number of something that this transaction has created in a directory that has counted to its end; the first of several is 0.
pub(crate) fn beyond(zxid: Zxid, which: usize) -> Number {
    Number::from(alone(zxid)) * OF_ONE + which as Number
}

/// As [`beyond`], where each transaction creates one thing at most: without the last five digits.
pub(crate) fn alone(czxid: Zxid) -> u64 {
    BEYOND + czxid.0.unsigned_abs()
}

/// How many numbers a directory has given from `next` up to but not including `number`, as far as they tell.
pub(crate) fn between(next: Number, number: Number) -> u32 {
    if is_counted(number) { u32::try_from(number.saturating_sub(next)).unwrap_or(u32::MAX) } else { 0 }
}

/// The digits for a znode that takes the place of another, which has these and was created by this transaction.
pub(crate) fn inherited(digits: &str, czxid: Zxid) -> String {
    if read(digits).is_some_and(is_spent) { beyond(czxid, 0).to_string() } else { digits.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_rise_over_the_end_of_the_servers_counter() {
        let beyond = [(1, 0), (1, 1), (2, 0)].map(|(zxid, which)| beyond(Zxid(zxid), which).to_string());
        let server = ["0000000000", "2147483646", "2147483647", "-2147483648", "-2147483647"];
        let numbers: Vec<_> = server.into_iter().chain(beyond.iter().map(String::as_str)).map(read).collect();
        assert!(numbers.is_sorted_by(|one, next| one < next), "{numbers:?}");
        let spent: Vec<_> = numbers.into_iter().flatten().map(is_spent).collect();
        assert_eq!(spent, [false, false, true, true, true, false, false, false]);
        for text in ["", "x", "+1", "1x", "-", "2147483648", "1000000050000000042"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn only_spent_numbers_come_off_a_name() {
        for (digits, expected) in [("2147483647", Some("a-")), ("-2147483648", Some("a-")), ("0000000001", None)] {
            let name = format!("a-{digits}");
            assert_eq!(read(digits).and_then(|number| stem(&name, number)), expected, "{name}");
        }
    }

    #[test]
    fn what_takes_a_place_keeps_it() {
        let czxid = Zxid(0x7_0000_0001);
        assert_eq!(inherited("0000000042", czxid), "0000000042");
        let late = inherited("2147483647", czxid);
        assert_eq!(read(&late), Some(beyond(czxid, 0)));
        assert_eq!(inherited(&late, Zxid(0x8_0000_0001)), late);
        assert!(late.as_str() > "2147483647", "as text too");
    }
}
