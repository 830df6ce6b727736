//! Selects the snapshot from which the state is rebuilt after a log truncation, and the snapshots that must be removed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file_names::snapshot_files;
use super::snapshot::{self, SnapshotItem, SnapshotVerifier};
use super::{Disk, Error, LogIterator, SnapshotFile};
use crate::state::tree::CONFIG_PATH;
use crate::wire::Zxid;

/// The snapshot to recover from after a truncation, and the snapshots that the truncation must remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TruncationBaseSnapshot {
    /// Zxid of the newest snapshot that contains no truncated transaction.
    pub zxid: Zxid,
    /// Snapshots that may contain truncated transactions, newest first. If they were kept, recovery would load them.
    pub later: Vec<PathBuf>,
    /// A skipped snapshot that has a length above the limit. It is corrupt, or a reader with a higher limit can load
    /// it.
    pub oversized: Option<PathBuf>,
}

/// Finds the newest readable snapshot in `dir` that contains no transaction after `to`.
///
/// Snapshots are fuzzy, so a snapshot started before `to` may still contain later transactions. Such a snapshot is
/// treated like one that was started after `to`. `limit` is the maximum size of a string or buffer in bytes. `on_read`
/// is called with the path of each file before it is read.
///
/// A snapshot with no digest, or whose digest has the zxid `to`, is judged by the zxids of its znodes, which do not
/// show a later ACL change.
///
/// # Errors
/// Returns [`Error::CannotTruncate`] if there is no such snapshot, or [`Error::Io`].
pub fn base_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    to: Zxid,
    limit: usize,
    mut on_read: impl FnMut(&Path),
) -> Result<TruncationBaseSnapshot, Error> {
    let (mut later, mut oversized) = (Vec::new(), None);
    for file in snapshot_files(disk, dir)?.into_iter().rev() {
        if file.zxid > to {
            later.push(file.path);
            continue;
        }
        on_read(&file.path);
        match has_later_changes(disk, &file, to, limit) {
            Ok(true) => later.push(file.path),
            Ok(false) => return Ok(TruncationBaseSnapshot { zxid: file.zxid, later, oversized }),
            Err(error) if error.exceeds_limit() => oversized = Some(file.path),
            // Ignore a corrupt snapshot; recovery skips it too.
            Err(error) if error.is_corruption() => {}
            Err(error) => return Err(error),
        }
    }
    Err(Error::CannotTruncate { to, dir: dir.to_owned() })
}

/// Returns whether the snapshot in `file` shows a transaction after `to`. Fails if recovery would reject the file.
fn has_later_changes(disk: &dyn Disk, file: &SnapshotFile, to: Zxid, limit: usize) -> Result<bool, Error> {
    let mut has_later_znode = false;
    let mut verifier = SnapshotVerifier::open(disk, file, limit)?;
    while let Some(item) = verifier.next_item()? {
        if let SnapshotItem::Node { path, stat, .. } = item {
            // The `mzxid` of the config znode is a config version, which a leader may set without a transaction.
            has_later_znode |= path != CONFIG_PATH && stat.mzxid.max(stat.pzxid) > to;
        }
    }
    let digest_zxid = verifier.reader().digest().map(|digest| digest.zxid);
    // ZooKeeper's digest can be one transaction behind the znodes, so a digest at exactly `to` is not conclusive.
    Ok(digest_zxid.filter(|zxid| *zxid != to).map_or(has_later_znode, |zxid| zxid > to))
}

/// Returns the zxid of the oldest snapshot in `dir` that appears complete, or `None` if there is none. The log cannot
/// be truncated to an earlier zxid.
///
/// # Errors
/// Returns [`Error::Io`] if the directory or a file cannot be read.
pub fn oldest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<Option<Zxid>, Error> {
    for file in snapshot_files(disk, dir)? {
        if snapshot::appears_complete(disk, &file)? {
            return Ok(Some(file.zxid));
        }
    }
    Ok(None)
}

/// Checks that the logs in `dir` contain every transaction after `base`, up to and including `to`. `expected`
/// lists zxids that the log is known to have contained, and reveals a gap at the end of an epoch.
///
/// # Errors
/// Returns [`Error::NotLogged`] if a transaction is missing, [`Error::Corrupt`] or [`Error::Io`].
pub(super) fn check_replay(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    base: Zxid,
    to: Zxid,
    expected: Vec<Zxid>,
    limit: usize,
) -> Result<(), Error> {
    if base == to {
        return Ok(());
    }
    let mut log = LogIterator::from_zxid(disk, dir, base.next(), limit)?.expecting(expected);
    let mut reached = base;
    while reached < to {
        match log.next_entry()? {
            Some(entry) if log.gaps().is_empty() => reached = entry.zxid,
            _ => break,
        }
    }
    if reached == to { Ok(()) } else { Err(Error::NotLogged { zxid: to, base, dir: dir.to_owned() }) }
}
