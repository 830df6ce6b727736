//! The filter of the `find` command: parses its flags, and matches znodes against them without any I/O.

use std::time::Duration;

use glob::Pattern;
use jiff::{Span, SpanRelativeTo};
use menagerie_core::wire::{Stat, path};

use super::args::ParsedShellArgs;

/// The conditions that a znode must meet to be listed by `find`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FindFilter {
    name: Option<Pattern>,
    path: Option<Pattern>,
    pub(super) contains: Option<Vec<u8>>,
    is_ephemeral: Option<bool>,
    owner: Option<EphemeralOwnerFilter>,
    older: Option<Duration>,
    newer: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EphemeralOwnerFilter {
    Me,
    Session(i64),
}

impl FindFilter {
    /// Builds the filter from the flags of `find`.
    pub(super) fn from_args(args: &ParsedShellArgs) -> Result<Self, String> {
        let age = |name| args.text(name).map(age).transpose().map_err(|text| format!("-{name} {text}"));
        let pattern = |name| {
            let parse = |text| Pattern::new(text).map_err(|error| format!("-{name} {text}: {}", error.msg));
            args.text(name).map(parse).transpose()
        };
        let is_ephemeral = match args.text("type") {
            None => None,
            Some("ephemeral" | "e") => Some(true),
            Some("persistent" | "p") => Some(false),
            Some(other) => return Err(format!("-type {other}: ephemeral or persistent is expected")),
        };
        Ok(Self {
            name: pattern("name")?,
            path: pattern("path")?,
            contains: args.text("contains").map(|text| text.as_bytes().to_vec()),
            is_ephemeral,
            owner: args.text("owner").map(owner).transpose()?,
            older: age("older")?,
            newer: age("newer")?,
        })
    }

    /// Returns whether the znode meets all conditions except `-contains`. `own_session` is the shell's session id, and
    /// `now` is in milliseconds since the Unix epoch.
    pub(super) fn matches(&self, znode: &str, stat: &Stat, own_session: i64, now: i64) -> bool {
        let age = Duration::from_millis(now.saturating_sub(stat.mtime).max(0) as u64);
        self.name.as_ref().is_none_or(|pattern| pattern.matches(path::name(znode)))
            && self.path.as_ref().is_none_or(|pattern| pattern.matches(znode))
            && self.is_ephemeral.is_none_or(|wanted| wanted == (stat.ephemeral_owner != 0))
            && self.owner.is_none_or(|owner| match owner {
                EphemeralOwnerFilter::Me => stat.ephemeral_owner == own_session && own_session != 0,
                EphemeralOwnerFilter::Session(id) => stat.ephemeral_owner == id && id != 0,
            })
            && self.older.is_none_or(|limit| age > limit)
            && self.newer.is_none_or(|limit| age <= limit)
    }

    /// Returns whether `data` meets the `-contains` condition.
    pub(super) fn matches_data(&self, data: &[u8]) -> bool {
        let Some(wanted) = self.contains.as_deref() else { return true };
        wanted.is_empty() || data.windows(wanted.len()).any(|part| part == wanted)
    }
}

fn owner(text: &str) -> Result<EphemeralOwnerFilter, String> {
    if text == "me" {
        return Ok(EphemeralOwnerFilter::Me);
    }
    let digits = text.trim_prefix("0x");
    let id = u64::from_str_radix(digits, 16)
        .map_err(|_| format!("-owner {text}: a session id such as 0x1f, or `me`, is expected"))?;
    Ok(EphemeralOwnerFilter::Session(id as i64))
}

/// Parses a duration with a unit, such as `90s` or `2h`.
fn age(text: &str) -> Result<Duration, String> {
    let age = text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    age.ok()
        .and_then(|age| Duration::try_from(age).ok())
        .ok_or_else(|| format!("{text}: an age such as 90s, 15m, 2h or 7d is expected"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use crate::shell::command::ShellCommand;
    use crate::shell::parser::parse_command;
    use crate::shell::words;

    fn wanted(flags: &str) -> FindFilter {
        match parse_command(&words::split(&format!("find {flags} /")).unwrap(), "/").unwrap().command {
            ShellCommand::Find { filter, .. } => filter,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn every_condition_is_checked() {
        let hour = 3_600_000;
        let stat = Stat { mtime: 10 * hour, ephemeral_owner: 0x1f, ..Stat::default() };
        for (flags, is_match) in [
            ("", true),
            ("-name 'w-*'", true),
            ("-name '/a/*'", false),
            ("-name '?-[0-9]'", true),
            ("-name '[!a-c]-1'", true),
            ("-name '[a-c]-1'", false),
            ("-name 'w-[*]'", false),
            ("-name w", false),
            ("-path '*1'", true),
            ("-path '/a/*'", true),
            ("-path 'w-*'", false),
            ("-type ephemeral", true),
            ("-type persistent", false),
            ("-owner 0x1f", true),
            ("-owner 2", false),
            ("-owner me", true),
            ("-older 1h", true),
            ("-older 2h", false),
            ("-newer 2h", true),
            ("-newer 1h", false),
            ("-name 'w-*' -type persistent", false),
        ] {
            assert_eq!(wanted(flags).matches("/a/w-1", &stat, 0x1f, 12 * hour), is_match, "{flags}");
        }
    }

    #[test]
    fn malformed_pattern_is_rejected() {
        assert!(parse_command(&words::split("find -name '[a' /").unwrap(), "/").is_err());
    }

    #[test]
    fn contains_searches_raw_bytes() {
        let wanted = wanted("-contains ort");
        assert!(wanted.matches_data(b"\xffport = 1") && !wanted.matches_data(b"por") && !wanted.matches_data(b""));
        assert!(FindFilter::default().matches_data(b""));
    }

    #[test]
    fn age_requires_a_valid_unit() {
        assert_eq!(age("2h"), Ok(Duration::from_hours(2)));
        assert_eq!(age("1w"), Ok(Duration::from_hours(168)));
        for bad in ["", "h", "5", "5y", "-1s", "99999999999999999999s", "9999999999999999999w"] {
            assert!(age(bad).is_err(), "{bad}");
        }
    }

    /// Regression test: `-owner 0` listed every persistent znode, although `-owner` selects only ephemeral ones.
    #[test]
    fn owner_zero_matches_no_persistent_znode() {
        for flags in ["-owner 0", "-owner 0x0", "-owner me"] {
            assert!(!wanted(flags).matches("/a", &Stat::default(), 0, 0), "{flags}");
        }
    }
}
