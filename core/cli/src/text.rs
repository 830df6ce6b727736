//! Formatting that the shell and the offline tools share.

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
