//! Parsers for `zoo.cfg` values, and the setters that store them in the draft. On failure, each parser describes the
//! allowed values.

use std::fmt::Display;
use std::str::FromStr;

use super::ServerConfigDraft;
use crate::server::config::ConfigError;

/// The largest value of a Java `int`, the type in which ZooKeeper reads most numeric settings.
pub(super) const MAX_INT: u32 = i32::MAX as u32;

/// The largest `tickTime` for which the default maximum session timeout, 20 ticks, fits in a Java `int`.
pub(super) const MAX_TICK_MS: u32 = MAX_INT / 20;

/// An invalid value. Holds a description of the allowed values.
#[derive(Debug)]
pub(super) struct InvalidConfigValue(String);

impl InvalidConfigValue {
    pub(super) fn new(allowed: impl Into<String>) -> Self {
        Self(allowed.into())
    }

    /// Converts to a `ConfigError` with the value's location. Secret values are redacted.
    pub(super) fn at(self, origin: &str, key: &str, value: &str) -> ConfigError {
        let value = if is_secret(key) { "(not shown)" } else { value };
        let (origin, key, value) = (origin.to_owned(), key.to_owned(), value.to_owned());
        ConfigError::BadValue { origin, key, value, allowed: self.0 }
    }
}

/// Returns true if the value of `key` must not be printed.
pub(super) fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    key.ends_with("password") || key.ends_with("superdigest")
}

/// Splits a comma-separated list.
pub(super) fn words(value: RawConfigValue<'_>) -> Vec<String> {
    value.0.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The unparsed value of a key.
#[derive(Clone, Copy)]
pub(super) struct RawConfigValue<'a>(pub(super) &'a str);

impl RawConfigValue<'_> {
    /// Parses `true` or `false`, ignoring case.
    pub(super) fn boolean(self) -> Result<bool, InvalidConfigValue> {
        self.keyword(&[("true", true), ("false", false)])
    }

    /// Parses `true` or `false` for a key of which ZooKeeper reads only the lower-case `true` as true.
    pub(super) fn exact_boolean(self) -> Result<bool, InvalidConfigValue> {
        match self.boolean() {
            Ok(value) if !value || self.0 == "true" => Ok(value),
            _ => Err(InvalidConfigValue("true or false, in lower case".to_owned())),
        }
    }

    /// Parses `yes` or `no`. ZooKeeper changes the key's `default` only for the exact lower-case word, so other
    /// spellings, such as `YES` or `true`, are accepted only if they mean that default.
    pub(super) fn yes_no(self, default: bool) -> Result<bool, InvalidConfigValue> {
        match self.keyword(&[("yes", true), ("no", false), ("true", true), ("false", false)]) {
            Ok(value) if value == default || matches!(self.0, "yes" | "no") => Ok(value),
            _ => Err(InvalidConfigValue("yes or no, in lower case".to_owned())),
        }
    }

    /// Parses an integer from `min` to `max`, in decimal or in hexadecimal with a `0x` prefix.
    pub(super) fn int<T>(self, min: T, max: T) -> Result<T, InvalidConfigValue>
    where
        T: TryFrom<i64> + PartialOrd + Display + Copy,
    {
        let number = self.long().ok().and_then(|number| T::try_from(number).ok());
        let inside = number.filter(|number| (min..=max).contains(number));
        inside.ok_or_else(|| InvalidConfigValue(format!("a number from {min} to {max}")))
    }

    /// Parses a Java `int`, and raises a value below `min` to `min`.
    pub(super) fn int_raised_to(self, min: u32) -> Result<u32, InvalidConfigValue> {
        Ok(u32::try_from(self.int(i32::MIN, i32::MAX)?).unwrap_or(0).max(min))
    }

    /// Parses a Java `long`, and replaces a negative value with zero.
    pub(super) fn long_raised_to_zero(self) -> Result<u64, InvalidConfigValue> {
        Ok(self.long()?.max(0).cast_unsigned())
    }

    /// Parses a timeout in milliseconds, where zero or less means no timeout.
    pub(super) fn timeout_ms(self) -> Result<u32, InvalidConfigValue> {
        Ok(optional_limit(self)?.unwrap_or(MAX_INT))
    }

    /// Returns the string, or `None` if it is empty.
    pub(super) fn optional_text(self) -> Option<String> {
        self.text().ok()
    }

    /// Returns the host to listen on. As in Java's `InetAddress.getByName`, an empty name means the loopback address.
    pub(super) fn listen_host(self) -> String {
        self.optional_text().unwrap_or_else(|| "127.0.0.1".to_owned())
    }

    /// Parses a port number, 0 to 65535.
    pub(super) fn port(self) -> Result<u16, InvalidConfigValue> {
        self.int(0, u16::MAX)
    }

    /// Parses an integer of at least `min`. Returns `None` for -1, which selects the default.
    pub(super) fn int_or_default(self, min: u32) -> Result<Option<u32>, InvalidConfigValue> {
        if self.0 == "-1" {
            return Ok(None);
        }
        let number = self.int(min, MAX_INT);
        number
            .map(Some)
            .map_err(|InvalidConfigValue(allowed)| InvalidConfigValue(format!("{allowed}, or -1 for the default")))
    }

    /// Parses a 64-bit integer, in decimal or in hexadecimal with a `0x` prefix.
    pub(super) fn long(self) -> Result<i64, InvalidConfigValue> {
        let hexadecimal = self.0.strip_prefix("0x").or_else(|| self.0.strip_prefix("0X"));
        let number = match hexadecimal {
            Some(digits) if digits.bytes().all(|byte| byte.is_ascii_hexdigit()) => i64::from_str_radix(digits, 16),
            _ => i64::from_str(self.0),
        };
        number.map_err(|_| InvalidConfigValue::new("a whole number"))
    }

    /// Parses a finite floating-point number.
    pub(super) fn decimal(self) -> Result<f64, InvalidConfigValue> {
        let number = f64::from_str(self.0).ok().filter(|number| number.is_finite());
        number.ok_or_else(|| InvalidConfigValue::new("a decimal number such as 0.33"))
    }

    /// Parses a duration into milliseconds. The unit is ms, s, m, h or d, and defaults to hours. Returns `None`
    /// (disabled) for zero or less.
    pub(super) fn hours_ms(self) -> Result<Option<u64>, InvalidConfigValue> {
        let digits = self.0.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit_ms = match self.0[digits.len()..].trim() {
            "ms" => 1,
            "s" => 1000,
            "m" => 60_000,
            "" | "h" => 3_600_000,
            "d" => 86_400_000,
            _ => 0,
        };
        let number = RawConfigValue(digits.trim()).long().ok().filter(|_| unit_ms > 0);
        let ms = number.and_then(|number| number.checked_mul(unit_ms));
        let ms = ms.ok_or_else(|| {
            InvalidConfigValue::new("a number of hours, or one with a unit (ms, s, m, h, d), such as 24 or 30m")
        })?;
        Ok(u64::try_from(ms).ok().filter(|&ms| ms > 0))
    }

    /// Parses one of the given keywords, ignoring case.
    pub(super) fn keyword<T: Copy>(self, words: &[(&str, T)]) -> Result<T, InvalidConfigValue> {
        let found = words.iter().find(|(word, _)| self.0.eq_ignore_ascii_case(word));
        found.map(|&(_, meaning)| meaning).ok_or_else(|| {
            let words: Vec<_> =
                words.iter().map(|&(word, _)| if word.is_empty() { "an empty value" } else { word }).collect();
            InvalidConfigValue(words.join(" or "))
        })
    }

    /// Parses a non-empty string.
    pub(super) fn text(self) -> Result<String, InvalidConfigValue> {
        if self.0.is_empty() { Err(InvalidConfigValue::new("a value after the key")) } else { Ok(self.0.to_owned()) }
    }
}

/// The outcome of applying a key with a valid value.
pub(super) enum ConfigKeyOutcome {
    /// The value was stored, or it requests the existing behaviour.
    Applied,
    /// The key is ignored. Holds the warning for the operator.
    Ignored(String),
}

/// Parses a value and stores it in the draft.
pub(super) type ConfigKeySetter = fn(&mut ServerConfigDraft, RawConfigValue<'_>) -> Result<(), InvalidConfigValue>;

pub(super) fn put<T>(field: &mut T, value: Result<T, InvalidConfigValue>) -> Result<(), InvalidConfigValue> {
    *field = value?;
    Ok(())
}

/// Parses a limit. Returns `None` for zero or less, which means unlimited or not set, depending on the key.
pub(super) fn optional_limit(value: RawConfigValue<'_>) -> Result<Option<u32>, InvalidConfigValue> {
    Ok(Some(value.int_raised_to(0)?).filter(|&limit| limit > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_integers_within_range() {
        let table = [
            ("0", Some(0)),
            ("100", Some(100)),
            ("0x64", Some(100)),
            ("101", None),
            ("-1", None),
            ("1.5", None),
            ("", None),
            ("0x-1", None),
            ("99999999999999999999", None),
        ];
        for (text, expected) in table {
            assert_eq!(RawConfigValue(text).int(0u32, 100).ok(), expected, "{text}");
        }
    }

    #[test]
    fn purge_intervals_are_hours_unless_they_have_a_unit() {
        let table = [
            ("0", Some(None)),
            ("-1", Some(None)),
            ("24", Some(Some(86_400_000))),
            ("30m", Some(Some(1_800_000))),
            ("5s", Some(Some(5000))),
            ("7 d", Some(Some(604_800_000))),
            ("250ms", Some(Some(250))),
            ("1w", None),
            ("h", None),
            ("9223372036854775807", None),
        ];
        for (text, expected) in table {
            assert_eq!(RawConfigValue(text).hours_ms().ok(), expected, "{text}");
        }
    }

    #[test]
    fn keywords_ignore_case_and_reject_other_values() {
        assert!(RawConfigValue("TRUE").boolean().unwrap());
        assert!(!RawConfigValue("No").yes_no(false).unwrap());
        for bad in ["yes", "1", ""] {
            assert!(RawConfigValue(bad).boolean().is_err(), "{bad}");
        }
    }
}
