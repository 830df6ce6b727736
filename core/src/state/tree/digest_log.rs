//! A history of recent tree digests.

use std::collections::VecDeque;

use crate::wire::Zxid;

/// A digest is recorded for each zxid that is a multiple of this value.
const DIGEST_LOG_INTERVAL: i64 = 128;
/// Maximum number of recorded digests. The oldest is dropped first.
const MAX_DIGEST_LOG_ENTRIES: usize = 1024;

/// Periodic samples of the tree's digest, oldest first. The `hash` command reports them so that two servers' histories
/// can be compared.
#[derive(Debug, Default)]
pub(super) struct TreeDigestHistory {
    entries: VecDeque<(Zxid, u64)>,
}

impl TreeDigestHistory {
    /// Records `digest` as the tree's digest after `zxid`, if that zxid is due for sampling.
    pub(super) fn record(&mut self, zxid: Zxid, digest: u64) {
        // Also ignore a zxid that is replayed after it was already recorded.
        if zxid.0 % DIGEST_LOG_INTERVAL != 0 || self.entries.back().is_some_and(|(last, _)| *last >= zxid) {
            return;
        }
        if self.entries.len() == MAX_DIGEST_LOG_ENTRIES {
            self.entries.pop_front();
        }
        self.entries.push_back((zxid, digest));
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (Zxid, u64)> {
        self.entries.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_every_128th_zxid_once_and_drops_the_oldest() {
        let mut log = TreeDigestHistory::default();
        for zxid in 1..=3 * 128 {
            log.record(Zxid(zxid), zxid as u64);
            log.record(Zxid(zxid), 0);
        }
        assert_eq!(log.entries().collect::<Vec<_>>(), [128, 256, 384].map(|zxid| (Zxid(zxid), zxid as u64)));
        for number in 4..=2000 {
            log.record(Zxid(number * 128), 1);
        }
        assert_eq!(
            (log.entries().count(), log.entries().next()),
            (MAX_DIGEST_LOG_ENTRIES, Some((Zxid((2000 - 1023) * 128), 1)))
        );
    }
}
