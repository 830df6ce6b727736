//! Keeps the file `committedZxid` up to date, and tracks whether the log may hold committed writes that this member
//! does not know to be committed.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::server::config::directories::disk;
use crate::storage::{self, commit_marker};
use crate::wire::Zxid;
use crate::zab::RecoveredZabState;

/// Minimum interval between two periodic updates of the file `committedZxid`.
pub(super) const RECORD_INTERVAL: Duration = Duration::from_millis(250);

/// Periodically writes the last committed zxid to the file `committedZxid`, so that a restarted member knows how much
/// of its log is committed. It runs on the disk thread.
pub(crate) struct CommittedZxidFileWriter {
    snapshot_dir: PathBuf,
    recorded: Zxid,
    /// The epoch of the last transaction that was recovered at startup.
    recovered_epoch: u32,
    next_write: Instant,
    /// Whether a snapshot from the leader has replaced the data files since startup.
    is_leaders_copy: bool,
    /// False while the member may have lost data. In that state, low disk space does not trigger the
    /// `DiskSpaceReclaimer`, and files that a sync with the leader replaces are kept permanently.
    pub(super) has_history: bool,
}

impl CommittedZxidFileWriter {
    /// Reads the file, and marks the recovered log of `member` as committed up to the recorded zxid. `last` is the last
    /// recovered zxid. Blocks on file I/O.
    pub(super) fn recover(
        snapshot_dir: &Path,
        last: Zxid,
        member: Option<&mut RecoveredZabState>,
    ) -> Result<Self, storage::Error> {
        let has_history = member.as_ref().is_none_or(|member| member.epochs.has_history());
        // After a loss, leave the file alone. It is valid again if the operator puts the missing files back.
        let recorded =
            if has_history { commit_marker::recover(disk().as_ref(), snapshot_dir, last)? } else { Zxid::ZERO };
        if let Some(member) = member {
            member.log.assume_committed(recorded);
        }
        let (snapshot_dir, recovered_epoch, next_write) = (snapshot_dir.to_owned(), last.epoch(), Instant::now());
        Ok(CommittedZxidFileWriter {
            snapshot_dir,
            recorded,
            recovered_epoch,
            next_write,
            is_leaders_copy: false,
            has_history,
        })
    }

    /// Returns whether `RECORD_INTERVAL` has passed since the last attempt to update the file `committedZxid`.
    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.next_write
    }

    /// Writes `committed` to the file `committedZxid`, if it is newer than the recorded zxid. `committed` must be
    /// durable in the log. A failed write is only logged.
    pub(super) fn record(&mut self, committed: Zxid) {
        if committed <= self.recorded {
            return;
        }
        self.next_write = Instant::now() + RECORD_INTERVAL;
        match commit_marker::write(disk().as_ref(), &self.snapshot_dir, committed) {
            Ok(()) => self.recorded = committed,
            // The zxid that was recorded earlier is still a valid lower bound.
            Err(error) => tracing::debug!(%error, "cannot record the last committed zxid"),
        }
    }

    /// Like [`CommittedZxidFileWriter::record`], but only if the file has lost the recorded zxid, for example because
    /// it was deleted. Otherwise the file would stay missing until the next commit.
    pub(super) fn rewrite_if_missing(&mut self, committed: Zxid) {
        if let Ok(found) = commit_marker::read(disk().as_ref(), &self.snapshot_dir)
            && found < self.recorded
        {
            self.recorded = found;
            self.record(committed);
        }
    }

    /// Notes that a leader's snapshot replaces the data files, including `committedZxid`.
    pub(super) fn on_install(&mut self) {
        (self.recorded, self.is_leaders_copy) = (Zxid::ZERO, true);
    }

    /// Returns whether this member knows how much of its log is committed, so that data which a sync with the leader
    /// replaces can be purged later. Without a recorded zxid, for example after ZooKeeper wrote the files, any amount
    /// of the log may be committed without the member knowing. The same holds if the zxid is from an earlier epoch than
    /// the end of the log, as after a rollback to ZooKeeper.
    pub(super) fn knows_committed_end(&self) -> bool {
        let is_recent = self.recorded > Zxid::ZERO && self.recorded.epoch() >= self.recovered_epoch;
        self.has_history && (is_recent || self.is_leaders_copy)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Regression test: after a rollback to ZooKeeper and a second migration, the outdated file let a purge delete
    /// moved-aside files that could hold the only copy of committed writes.
    #[test]
    fn committed_zxid_of_an_earlier_epoch_does_not_allow_purging() {
        let dir = tempfile::tempdir().unwrap();
        commit_marker::write(disk().as_ref(), dir.path(), Zxid::new(2, 5)).unwrap();
        let recover = |last| CommittedZxidFileWriter::recover(dir.path(), last, None).unwrap();
        assert!(recover(Zxid::new(2, 9)).knows_committed_end());
        let mut outdated = recover(Zxid::new(3, 9));
        assert!(!outdated.knows_committed_end());
        outdated.record(Zxid::new(3, 9));
        assert!(outdated.knows_committed_end());
    }
}
