//! Parsers and defaults for command-line values.

use std::str::FromStr;
use std::time::Duration;

use menagerie_core::wire::path::{self, PathError};

/// Ten years. Longer durations are clamped to this, so that arithmetic on instants cannot overflow.
const MAX_DURATION: Duration = Duration::from_hours(10 * 365 * 24);

/// Parses a duration as `timeout(1)` does: a number with an optional unit. It also accepts `ms`.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let units = [("ms", 0.001), ("s", 1.0), ("m", 60.0), ("h", 3600.0), ("d", 86_400.0)];
    let with_unit = units.into_iter().find_map(|(unit, seconds)| Some((text.strip_suffix(unit)?, seconds)));
    let (number, seconds) = with_unit.unwrap_or((text, 1.0));
    let parsed = number.parse::<f64>().ok().and_then(|number| Duration::try_from_secs_f64(number * seconds).ok());
    parsed
        .map(|parsed| parsed.min(MAX_DURATION))
        .ok_or("expected a number of seconds, or a number and ms, s, m, h or d")
}

/// Like [`duration`], but rejects zero.
pub(crate) fn positive_duration(text: &str) -> Result<Duration, &'static str> {
    let parsed = duration(text)?;
    if parsed.is_zero() {
        Err("expected a duration above zero; omit the option to get its default")
    } else {
        Ok(parsed)
    }
}

pub(crate) fn port(text: &str) -> Result<u16, &'static str> {
    text.parse::<u16>().ok().filter(|port| *port != 0).ok_or("expected a port from 1 to 65535")
}

/// Parses one of the `NonZero` types, whose own error message is obscure.
pub(crate) fn positive<T: FromStr>(text: &str) -> Result<T, &'static str> {
    text.parse().map_err(|_| "expected a whole number of at least 1")
}

pub(crate) fn znode_path(text: &str) -> Result<String, PathError> {
    path::validate(text).map(|()| text.to_owned())
}

/// Parses a single component of a znode path.
pub(crate) fn znode_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('/') || path::validate(&path::join("/", text)).is_err() {
        return Err("expected a valid znode name, without '/'");
    }
    Ok(text.to_owned())
}

/// Parses a task kind or a worker name by the rule of `TaskClient` and `Worker`, which run only after connecting.
pub(crate) fn word(text: &str) -> Result<String, &'static str> {
    let is_word = !text.contains(|c: char| c.is_whitespace() || ",=".contains(c));
    znode_name(text).ok().filter(|_| is_word).ok_or("expected one word without '/', ',' or '='")
}

/// Parses an idempotency key, with the length limit of `SubmitTaskBuilder::key`.
pub(crate) fn task_key(text: &str) -> Result<String, &'static str> {
    if (1..=256).contains(&text.len()) { Ok(text.to_owned()) } else { Err("expected 1 to 256 bytes") }
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the name by which operators can find this process: the host name and the process id.
pub(crate) fn process_name() -> String {
    format!("{}-{}", host_name(), std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_units_of_timeout() {
        for (text, seconds) in [("0", 0), ("3", 3), ("2s", 2), ("1.5m", 90), ("2h", 7200), ("1d", 86_400)] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("1e15"), Ok(MAX_DURATION));
        for text in ["", "s", "-1", "nan", "1 s", "1w"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
