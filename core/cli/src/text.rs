//! Formatting and parsing that several commands share.

use std::num::ParseIntError;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// Formats milliseconds since the Unix epoch like Java's `Date`, in the system's time zone:
/// `Tue Nov 24 10:34:56 UTC 2026`.
pub(crate) fn java_time(ms: i64) -> String {
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    match Timestamp::from_millisecond(ms) {
        Ok(timestamp) => timestamp.to_zoned_datetime(zone).strftime("%a %b %d %H:%M:%S %Z %Y").to_string(),
        Err(_) => format!("{ms} ms"),
    }
}

/// Formats a count with a singular or plural noun: `1 znode`, `2 znodes`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats a zxid, session id or digest as `0x…`.
pub(crate) fn hex(number: i64) -> String {
    format!("0x{number:x}")
}

/// Parses the value of an option for which 0 makes no sense, such as a timeout.
pub(crate) fn positive<T: FromStr<Err = ParseIntError> + PartialOrd + From<u8>>(text: &str) -> Result<T, String> {
    let number: T = text.parse().map_err(|error: ParseIntError| error.to_string())?;
    if number >= T::from(1_u8) { Ok(number) } else { Err("expected at least 1".to_owned()) }
}

/// Escapes the characters with which text from a peer could control a terminal or reorder a line.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Parses the arguments of one subcommand, for a test.
#[cfg(test)]
pub(crate) fn parse_args<T: clap::Args>(args: &[&str]) -> T {
    let matches = T::augment_args(clap::Command::new("test").no_binary_name(true)).try_get_matches_from(args);
    matches.and_then(|matches| T::from_arg_matches(&matches)).unwrap_or_else(|error| panic!("{error}"))
}
