//! The text format and the paths of the quota znodes `zookeeper_limits` and `zookeeper_stats`. This module does not
//! enforce quotas.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The root of the quota subtree. The quota for `/p` is stored under `/zookeeper/quota/p`.
pub const QUOTA_ROOT: &str = "/zookeeper/quota";
/// Name of the znode that stores a quota's limits.
pub const LIMITS_NODE: &str = "zookeeper_limits";
/// Name of the znode that stores a quota's current usage.
pub const STATS_NODE: &str = "zookeeper_stats";

const COUNT: &str = "count";
const BYTES: &str = "bytes";
const COUNT_HARD: &str = "countHardLimit";
const BYTES_HARD: &str = "byteHardLimit";

/// Znode and byte counts, representing either a quota's limits or its current usage. A missing value means no limit.
///
/// The text format is `count=4,bytes=-1`, or `count=-1,bytes=-1=;byteHardLimit=100;countHardLimit=4` with hard limits.
/// The extra `=` matches ZooKeeper's output. Unknown keys are preserved.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quota {
    numbers: BTreeMap<String, i64>,
}

/// An error from parsing the text of a quota.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid quota entry {part:?}: expected key=number, such as count=10")]
pub struct ParseQuotaError {
    /// The entry that could not be parsed.
    pub part: String,
}

impl Quota {
    /// Creates a usage record of `count` znodes with `bytes` bytes of data.
    pub fn used(count: i64, bytes: i64) -> Self {
        let mut quota = Quota::default();
        quota.set_used(count, bytes);
        quota
    }

    /// Returns the number of znodes in use, or the soft limit above which a warning is logged. Returns -1 if unset.
    pub fn count(&self) -> i64 {
        self.number(COUNT)
    }

    /// Returns the number of data bytes in use, or the soft limit above which a warning is logged. Returns -1 if unset.
    pub fn bytes(&self) -> i64 {
        self.number(BYTES)
    }

    /// Returns the hard limit on the number of znodes, or -1 if unset.
    pub fn count_hard_limit(&self) -> i64 {
        self.number(COUNT_HARD)
    }

    /// Returns the hard limit on the number of data bytes, or -1 if unset.
    pub fn bytes_hard_limit(&self) -> i64 {
        self.number(BYTES_HARD)
    }

    /// Sets [`Quota::count`] and [`Quota::bytes`].
    pub fn set_used(&mut self, count: i64, bytes: i64) {
        self.numbers.insert(COUNT.to_owned(), count);
        self.numbers.insert(BYTES.to_owned(), bytes);
    }

    /// Sets [`Quota::count_hard_limit`] and [`Quota::bytes_hard_limit`]. `None` leaves a limit unchanged.
    pub fn set_hard_limits(&mut self, count: Option<i64>, bytes: Option<i64>) {
        for (key, limit) in [(COUNT_HARD, count), (BYTES_HARD, bytes)] {
            if let Some(limit) = limit {
                self.numbers.insert(key.to_owned(), limit);
            }
        }
    }

    /// Parses the data of a quota znode. Empty data yields a quota without any values.
    ///
    /// # Errors
    /// Returns [`ParseQuotaError`] for the first invalid entry, or if the data is null or not UTF-8.
    pub fn from_data(data: Option<&[u8]>) -> Result<Self, ParseQuotaError> {
        let text = data.and_then(|data| std::str::from_utf8(data).ok());
        text.ok_or_else(|| ParseQuotaError { part: "<null or non-UTF-8 data>".to_owned() })?.parse()
    }

    fn number(&self, key: &str) -> i64 {
        self.numbers.get(key).copied().unwrap_or(-1)
    }
}

impl FromStr for Quota {
    type Err = ParseQuotaError;

    fn from_str(text: &str) -> Result<Self, ParseQuotaError> {
        let mut numbers = BTreeMap::new();
        // Consecutive separators count as one.
        for part in text.split([',', ';']).filter(|part| !part.is_empty()) {
            let bad = || ParseQuotaError { part: part.to_owned() };
            let mut sides = part.split('=');
            let (Some(key), Some(value)) = (sides.next(), sides.next()) else { return Err(bad()) };
            let no_limit = value.is_empty() && sides.any(|more| !more.is_empty());
            let number = if no_limit { Ok(-1) } else { value.parse() };
            numbers.insert(key.to_owned(), number.map_err(|_| bad())?);
        }
        Ok(Quota { numbers })
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{COUNT}={},{BYTES}={}", self.count(), self.bytes())?;
        let others = self.numbers.iter().filter(|(key, _)| *key != COUNT && *key != BYTES);
        for (index, (key, number)) in others.enumerate() {
            write!(f, "{};{key}={number}", if index == 0 { "=" } else { "" })?;
        }
        Ok(())
    }
}

/// Parses the path of a quota znode into the path that the quota applies to and the kind of quota znode. Returns `None`
/// for any other path.
///
/// For example, `/zookeeper/quota/a/zookeeper_limits` applies to `/a`. `/zookeeper/quota/zookeeper_limits` applies to
/// the root, which is returned as an empty path.
pub fn subject(path: &str) -> Option<(&str, QuotaNodeKind)> {
    let (parent, name) = path.strip_prefix(QUOTA_ROOT)?.rsplit_once('/')?;
    // Exclude paths that merely share the prefix, such as `/zookeeper/quotas`.
    let is_below = parent.is_empty() || parent.starts_with('/');
    match name {
        LIMITS_NODE if is_below => Some((parent, QuotaNodeKind::Limits)),
        STATS_NODE if is_below => Some((parent, QuotaNodeKind::Stats)),
        _ => None,
    }
}

/// One of the two znodes that make up a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuotaNodeKind {
    /// The znode with the limits, named [`LIMITS_NODE`].
    Limits,
    /// The znode with the current usage, named [`STATS_NODE`].
    Stats,
}

impl QuotaNodeKind {
    /// Returns the full path of this quota znode for the quota on `subject`. Pass an empty path for the root.
    pub fn path(self, subject: &str) -> String {
        let name = match self {
            QuotaNodeKind::Limits => LIMITS_NODE,
            QuotaNodeKind::Stats => STATS_NODE,
        };
        format!("{QUOTA_ROOT}{subject}/{name}")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// The inputs are the formats that `setquota` writes in ZooKeeper 3.8.0 and in older versions.
    #[test]
    fn zookeeper_quota_texts_round_trip() {
        for text in ["count=-1,bytes=-1", "count=10,bytes=500", "count=-1,bytes=-1=;byteHardLimit=100;countHardLimit=4"]
        {
            assert_eq!(text.parse::<Quota>().unwrap().to_string(), text);
        }
        let hard: Quota = "count=1,bytes=2=;byteHardLimit=3;countHardLimit=4".parse().unwrap();
        let numbers = (hard.count(), hard.bytes(), hard.bytes_hard_limit(), hard.count_hard_limit());
        assert_eq!(numbers, (1, 2, 3, 4));
        let tolerated =
            ["count=1,bytes=2;byteHardLimit=3;countHardLimit=4", "countHardLimit=4;byteHardLimit=3,,bytes=2,count=1"];
        for text in tolerated {
            assert_eq!(text.parse::<Quota>().unwrap(), hard, "{text}");
        }
        let empty: Quota = "".parse().unwrap();
        assert_eq!(
            (empty.count(), empty.bytes(), empty.count_hard_limit(), empty.bytes_hard_limit()),
            (-1, -1, -1, -1)
        );
        assert_eq!(empty.to_string(), "count=-1,bytes=-1");
    }

    #[test]
    fn parse_error_names_the_invalid_entry() {
        for (text, part) in [("many", "many"), ("count=", "count="), ("count=1,bytes=x", "bytes=x")] {
            assert_eq!(text.parse::<Quota>().unwrap_err().part, part);
        }
        assert!(Quota::from_data(None).is_err() && Quota::from_data(Some(&[0xff])).is_err());
        assert_eq!(Quota::from_data(Some(b"")).unwrap(), Quota::default());
    }

    #[test]
    fn quota_znode_path_maps_to_its_subject() {
        assert_eq!(subject("/zookeeper/quota/a/b/zookeeper_limits"), Some(("/a/b", QuotaNodeKind::Limits)));
        assert_eq!(subject("/zookeeper/quota/a/zookeeper_stats"), Some(("/a", QuotaNodeKind::Stats)));
        assert_eq!(subject("/zookeeper/quota/zookeeper_limits"), Some(("", QuotaNodeKind::Limits)));
        for other in
            ["/zookeeper/quota", "/zookeeper/quota/a", "/zookeeper/quotas/zookeeper_limits", "/a/zookeeper_stats"]
        {
            assert_eq!(subject(other), None, "{other}");
        }
        assert_eq!(QuotaNodeKind::Stats.path("/a"), "/zookeeper/quota/a/zookeeper_stats");
    }
}
