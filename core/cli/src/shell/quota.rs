//! Quota limits as the shell's flags express them, and the mapping between a path and its znode below
//! `/zookeeper/quota`.

use std::collections::BTreeMap;

use menagerie_core::wire::quota::{QUOTA_ROOT, Quota};

/// One of the four limits of a quota: a soft or hard limit on the znode count or on the bytes of data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum QuotaLimitField {
    Count,
    Bytes,
    CountHard,
    BytesHard,
}

/// New values for some or all limits.
pub(super) type QuotaLimitUpdates = BTreeMap<QuotaLimitField, i64>;

impl QuotaLimitField {
    pub(super) const ALL: [Self; 4] = [Self::Count, Self::Bytes, Self::CountHard, Self::BytesHard];

    /// Returns the `setquota` flag for this limit, without the dash.
    pub(super) fn flag(self) -> &'static str {
        match self {
            Self::Count => "n",
            Self::Bytes => "b",
            Self::CountHard => "N",
            Self::BytesHard => "B",
        }
    }

    /// Returns the key of this limit in the data of the quota znode.
    pub(super) fn key(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Bytes => "bytes",
            Self::CountHard => "countHardLimit",
            Self::BytesHard => "byteHardLimit",
        }
    }

    /// Returns the smallest valid value of this limit.
    pub(super) fn min_value(self) -> i64 {
        match self {
            Self::Count | Self::CountHard => 1,
            Self::Bytes | Self::BytesHard => 0,
        }
    }

    /// Returns the error message of `zkCli.sh` for a value below the minimum.
    pub(super) fn below_min_message(self) -> &'static str {
        match self {
            Self::Count | Self::CountHard => "the num quota must be greater than zero",
            Self::Bytes | Self::BytesHard => "the bytes quota must be greater than or equal to zero",
        }
    }
}

/// Returns the value of one limit, or -1 if it is not set.
pub(super) fn value(quota: &Quota, limit: QuotaLimitField) -> i64 {
    match limit {
        QuotaLimitField::Count => quota.count(),
        QuotaLimitField::Bytes => quota.bytes(),
        QuotaLimitField::CountHard => quota.count_hard_limit(),
        QuotaLimitField::BytesHard => quota.bytes_hard_limit(),
    }
}

/// Returns the soft and hard values for the znode count and the bytes, each with its key in the quota znode's data.
pub(super) fn values(quota: &Quota) -> impl Iterator<Item = (&'static str, i64)> {
    QuotaLimitField::ALL.into_iter().map(|limit| (limit.key(), value(quota, limit)))
}

/// Applies `limits` to `quota`, leaving the other values unchanged.
pub(super) fn set(quota: &mut Quota, limits: &QuotaLimitUpdates) {
    let of = |limit| limits.get(&limit).copied();
    quota.set_used(
        of(QuotaLimitField::Count).unwrap_or(quota.count()),
        of(QuotaLimitField::Bytes).unwrap_or(quota.bytes()),
    );
    quota.set_hard_limits(of(QuotaLimitField::CountHard), of(QuotaLimitField::BytesHard));
}

/// Builds a quota with only these limits. As in ZooKeeper, the others are written out as -1.
pub(super) fn with_limits(limits: &QuotaLimitUpdates) -> Quota {
    let mut quota = Quota::used(-1, -1);
    quota.set_hard_limits(Some(-1), Some(-1));
    set(&mut quota, limits);
    quota
}

/// Returns whether `used` already exceeds the soft or the hard limit.
pub(super) fn is_exceeded(limits: &Quota, soft: QuotaLimitField, hard: QuotaLimitField, used: i64) -> bool {
    [soft, hard].into_iter().any(|limit| (0..used).contains(&value(limits, limit)))
}

/// Returns the path of the znode that stores the quota of `path`.
pub(super) fn quota_path(path: &str) -> String {
    if path == "/" { QUOTA_ROOT.to_owned() } else { format!("{QUOTA_ROOT}{path}") }
}

/// Returns the path that the quota stored at `quota_path` applies to.
pub(super) fn limited_path(quota_path: &str) -> &str {
    quota_path.strip_prefix(QUOTA_ROOT).filter(|path| !path.is_empty()).unwrap_or("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_serialised_as_in_zookeeper() {
        let mut quota = with_limits(&QuotaLimitUpdates::from([(QuotaLimitField::Count, 5)]));
        assert_eq!(quota.to_string(), "count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=-1");
        set(&mut quota, &QuotaLimitUpdates::from([(QuotaLimitField::Bytes, 100), (QuotaLimitField::CountHard, 6)]));
        assert_eq!(quota.to_string(), "count=5,bytes=100=;byteHardLimit=-1;countHardLimit=6");
        let expected = [("count", 5), ("bytes", 100), ("countHardLimit", 6), ("byteHardLimit", -1)];
        assert_eq!(values(&quota).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn usage_above_a_limit_is_detected() {
        let exceeded = |limits: &QuotaLimitUpdates, used| {
            is_exceeded(&with_limits(limits), QuotaLimitField::Count, QuotaLimitField::CountHard, used)
        };
        assert!(!exceeded(&QuotaLimitUpdates::new(), 100));
        let hard = QuotaLimitUpdates::from([(QuotaLimitField::CountHard, 5)]);
        assert!(exceeded(&hard, 6) && !exceeded(&hard, 5));
    }

    #[test]
    fn quota_paths_map_both_ways() {
        assert_eq!((quota_path("/"), quota_path("/a/b")), (QUOTA_ROOT.to_owned(), "/zookeeper/quota/a/b".to_owned()));
        assert_eq!((limited_path(QUOTA_ROOT), limited_path("/zookeeper/quota/a/b")), ("/", "/a/b"));
    }
}
