//! Purges snapshots and logs that are no longer needed, and manages the `autopurge` marker file.

use std::path::{Path, PathBuf};

use super::file_names::{log_files, snapshot_files};
use super::snapshot::appears_complete;
use super::{Disk, Error, damage, disk, purge_superseded};
use crate::wire::Zxid;

/// Keeps the newest `retain` complete snapshots (at least one) and the logs needed to recover from them, and deletes
/// all older ones. If that deletes a snapshot, also deletes the superseded files that syncs have set aside.
///
/// Returns the deleted snapshots followed by the deleted logs, each oldest first. Deletes nothing if there is no
/// complete snapshot, or if the files are marked as damaged, because an old file may then be the only intact one.
///
/// # Errors
/// Returns [`Error::Io`]. Some files may already have been deleted.
pub fn purge(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path, retain: usize) -> Result<Vec<PathBuf>, Error> {
    if damage::is_damaged(disk, snap_dir)? {
        return Ok(Vec::new());
    }
    let snapshots = snapshot_files(disk, snap_dir)?;
    let mut complete = Vec::new();
    for file in snapshots.iter().rev() {
        if complete.len() < retain.max(1) && appears_complete(disk, file)? {
            complete.push(file.zxid);
        }
    }
    let Some(oldest) = complete.last().copied() else {
        return Ok(Vec::new());
    };
    let logs = log_files(disk, log_dir)?;
    // Keep the newest log that starts at or before the oldest retained snapshot. It may contain later transactions.
    let first_log = logs.iter().rposition(|(zxid, _)| *zxid <= oldest).unwrap_or(0);
    if snapshots.first().is_some_and(|file| file.zxid < oldest) {
        // The superseded files that a sync set aside are kept only until the next purge that deletes a snapshot.
        purge_superseded(disk, snap_dir, log_dir);
    }
    let mut removed = Vec::new();
    for (file, next) in snapshots.iter().zip(&snapshots[1..]).filter(|(file, _)| file.zxid < oldest) {
        // A snapshot at an epoch change may be the only evidence that a log written by ZooKeeper lacks transactions
        // there. Without it, a DIFF sync avoids that part of the log only if no older snapshot exists. So make the
        // removal of the older snapshots durable first.
        if !removed.is_empty() && (file.zxid.counter() == 0 || file.zxid.epoch() != next.zxid.epoch()) {
            let _ = disk.sync_dir(snap_dir);
        }
        disk.remove(&file.path).map_err(Error::io("remove", &file.path))?;
        removed.push(file.path.clone());
    }
    if !removed.is_empty() {
        // Make the removal of the snapshots durable before removing logs. A power failure may bring back only some of
        // the logs, and a DIFF sync could overlook a missing log between two epochs if an older snapshot came back too.
        // Ignore fsync errors, so that a purge frees space even on a full disk.
        let _ = disk.sync_dir(snap_dir);
    }
    for (_, path) in logs.into_iter().take(first_log) {
        disk.remove(&path).map_err(Error::io("remove", &path))?;
        removed.push(path);
    }
    Ok(removed)
}

/// Deletes the logs up to `end` if every snapshot includes them. The caller must have rolled the log at `end`.
///
/// [`purge`] keeps the last of these logs, because a file's name does not say where it ends. Like [`purge`], this
/// deletes nothing if the files are marked as damaged.
///
/// # Errors
/// Returns [`Error::Io`]. Some files may already have been deleted.
pub fn purge_closed_logs(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path, end: Zxid) -> Result<(), Error> {
    if damage::is_damaged(disk, snap_dir)? {
        return Ok(());
    }
    let Some(oldest) = snapshot_files(disk, snap_dir)?.into_iter().next() else { return Ok(()) };
    if oldest.zxid >= end && appears_complete(disk, &oldest)? {
        for (_, path) in log_files(disk, log_dir)?.into_iter().filter(|(first, _)| *first <= end) {
            disk.remove(&path).map_err(Error::io("remove", &path))?;
        }
    }
    Ok(())
}

const AUTOPURGE_FILE: &str = "autopurge";
const AUTOPURGE_FILE_TEXT: &str = "While this file exists, Menagerie purges old snapshots and logs. \
    autopurge.purgeInterval in zoo.cfg overrides it.\n";

/// Returns whether `data_dir` contains the `autopurge` marker file.
///
/// The marker records that the directory was empty when Menagerie first started on it, so old snapshots and logs can be
/// purged by default.
///
/// # Errors
/// Returns [`Error::Io`] if the directory cannot be read.
pub fn has_autopurge_marker(disk: &dyn Disk, data_dir: &Path) -> Result<bool, Error> {
    disk::exists(disk, &data_dir.join(AUTOPURGE_FILE))
}

/// Durably creates the `autopurge` marker file in `data_dir`.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be written.
pub fn write_autopurge_marker(disk: &dyn Disk, data_dir: &Path) -> Result<(), Error> {
    disk::write_text_atomically(disk, &data_dir.join(AUTOPURGE_FILE), AUTOPURGE_FILE_TEXT)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::storage::MemDisk;

    const COMPLETE: &[u8] = b"0123456789\0\0\0\x01/";

    fn disk(snapshots: &[(&str, &[u8])], logs: &[&str]) -> MemDisk {
        let disk = MemDisk::new();
        for (zxid, bytes) in snapshots {
            disk.insert_file(Path::new(&format!("/snap/snapshot.{zxid}")), bytes);
        }
        for zxid in logs {
            disk.insert_file(Path::new(&format!("/log/log.{zxid}")), b"");
        }
        disk
    }

    fn purged(disk: &MemDisk, retain: usize) -> Vec<String> {
        let removed = purge(disk, Path::new("/snap"), Path::new("/log"), retain).unwrap();
        let names = removed.iter().map(|path| path.file_name().unwrap().to_str().unwrap().to_owned());
        names.collect()
    }

    #[test]
    fn purge_keeps_the_newest_complete_snapshots_and_their_logs() {
        let snapshots: &[(&str, &[u8])] =
            &[("5", COMPLETE), ("10", COMPLETE), ("20", COMPLETE), ("30", b"half"), ("40", COMPLETE)];
        let all = disk(snapshots, &["1", "6", "f", "12", "21", "41"]);
        // The newest complete snapshots are 0x10, 0x20 and 0x40. `log.f` is kept because it may contain 0x11.
        assert_eq!(purged(&all, 3), ["snapshot.5", "log.1", "log.6"]);
        assert_eq!(purged(&all, 3), [""; 0]);
        assert_eq!(purged(&all, 1), ["snapshot.10", "snapshot.20", "snapshot.30", "log.f", "log.12"]);
    }

    #[test]
    fn closed_logs_are_purged_only_if_every_snapshot_includes_them() {
        for (snapshots, expected) in [
            (&[("f", COMPLETE), ("20", COMPLETE)][..], &["log.1", "log.11"][..]),
            (&[("10", &b"half"[..])], &["log.1", "log.11"]),
            (&[], &["log.1", "log.11"]),
            (&[("10", COMPLETE)], &["log.11"]),
        ] {
            let disk = disk(snapshots, &["1", "11"]);
            purge_closed_logs(&disk, Path::new("/snap"), Path::new("/log"), Zxid(0x10)).unwrap();
            assert_eq!(disk.list(Path::new("/log")).unwrap(), expected);
        }
    }

    /// Regression test: an early purge that was already running deleted logs after the member had given up its history.
    #[test]
    fn closed_logs_are_kept_while_the_files_are_marked_as_damaged() {
        let disk = disk(&[("10", COMPLETE)], &["1", "11"]);
        damage::record(&disk, Path::new("/snap"), Zxid::ZERO, "the tree differs").unwrap();
        purge_closed_logs(&disk, Path::new("/snap"), Path::new("/log"), Zxid(0x10)).unwrap();
        assert_eq!(disk.list(Path::new("/log")).unwrap(), ["log.1", "log.11"]);
    }

    /// A purge must need few fsyncs. When space is low, it can run on the thread that writes the log, and then delays
    /// client writes.
    #[test]
    fn purge_fsyncs_only_once() {
        let disk = disk(&[("5", COMPLETE), ("10", COMPLETE), ("20", COMPLETE)], &["1", "6", "11"]);
        assert_eq!(purged(&disk, 1).len(), 4);
        assert_eq!(disk.sync_count(), 1);
    }

    #[test]
    fn nothing_is_purged_without_a_complete_snapshot() {
        assert_eq!(purged(&disk(&[("30", b"half")], &["1", "2"]), 3), [""; 0]);
    }
}
