//! Keeps the files and transactions that a sync with the leader removes from a member's history.
//!
//! ```text
//!  replaced.<zxid>/   truncated.<zxid>/    may hold the only copy of some writes; never deleted automatically
//!  replaced.latest/   truncated.latest/    superseded; reused by the next sync, and emptied by purging
//! ```

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::{exists, write_atomically};
use super::file_names::{list_file_names, log_name};
use super::log_format::{MIN_ENTRY_BYTES, RECORD_HEADER_BYTES, header, zxid_of};
use super::{Disk, Error, LogReader, logs_to_truncate, move_aside};
use crate::wire::Zxid;
use crate::wire::jute::Encode;

/// Name prefix of the directories with the files that a leader's snapshot replaced.
pub(super) const REPLACED: &str = "replaced";
/// Name prefix of the directories with the transactions that a truncation removed.
pub(super) const TRUNCATED: &str = "truncated";
const COPY_CHUNK_BYTES: u64 = 64 << 10;

/// How long a member keeps the data that it discards when it synchronizes with the leader by SNAP or TRUNC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiscardedHistoryRetention {
    /// Until the operator deletes it, because it may be the only copy.
    Permanent,
    /// The data is kept only temporarily, because the leader's history supersedes it. A purge deletes it, as does the
    /// next sync that reuses its directory (`replaced.latest` for SNAP, `truncated.latest` for TRUNC).
    Latest,
}

/// The directory that keeps the snapshots and log records that a member discards when it synchronizes with the leader
/// by SNAP or TRUNC.
///
/// It is a subdirectory, with the same name, of both the snapshot directory and the log directory.
pub(super) struct DiscardedHistoryDir<'a> {
    disk: &'a dyn Disk,
    name: String,
    retention: DiscardedHistoryRetention,
}

impl<'a> DiscardedHistoryDir<'a> {
    /// Chooses a subdirectory name that is unused in both `dirs`. For [`DiscardedHistoryRetention::Latest`], reuses
    /// `<prefix>.latest` and deletes its earlier contents, unless that fails.
    pub(super) fn new(
        disk: &'a dyn Disk,
        dirs: [&Path; 2],
        prefix: &str,
        zxid: Zxid,
        retention: DiscardedHistoryRetention,
    ) -> Result<Self, Error> {
        if retention == DiscardedHistoryRetention::Latest {
            let name = latest(prefix);
            match dirs.iter().try_for_each(|dir| clear(disk, &dir.join(&name))) {
                Ok(()) => return Ok(DiscardedHistoryDir { disk, name, retention }),
                Err(error) => warn_undeletable(&error),
            }
        }
        let (mut name, mut attempt) = (format!("{prefix}.{:x}", zxid.0), 1);
        let is_used = |dir: &Path, name: &str| list_file_names(disk, &dir.join(name)).map(|files| !files.is_empty());
        while is_used(dirs[0], &name)? || is_used(dirs[1], &name)? {
            attempt += 1;
            name = format!("{prefix}.{:x}.{attempt}", zxid.0);
        }
        Ok(DiscardedHistoryDir { disk, name, retention: DiscardedHistoryRetention::Permanent })
    }

    /// Durably moves `files`, which are in `dir`, into this subdirectory of `dir`.
    pub(super) fn add(&self, dir: &Path, files: &[PathBuf]) -> Result<(), Error> {
        move_aside(self.disk, dir, &self.name, files).map(drop)
    }

    /// Moves the logs that follow the one with `to` here, and copies the later transactions of that log. The caller
    /// then truncates it.
    pub(super) fn add_log_tail(&self, disk: &Arc<dyn Disk>, dir: &Path, to: Zxid, limit: usize) -> Result<(), Error> {
        let (last, later) = logs_to_truncate(disk, dir, to, limit)?;
        // Move one file at a time, newest first, so that a crash cannot leave a gap.
        for path in later {
            self.add(dir, &[path])?;
        }
        let Some(path) = &last else { return Ok(()) };
        let (end, _) = LogReader::open(disk, path, limit)?.find_end_offset(to)?;
        self.copy_records(path, end, &dir.join(&self.name))
    }

    /// Logs a warning for each of `dirs` in which data was set aside.
    pub(super) fn warn(&self, dirs: [&Path; 2]) -> Result<(), Error> {
        for dir in &dirs[..if self.disk.is_same_dir(dirs[0], dirs[1]) { 1 } else { 2 }] {
            let aside = dir.join(&self.name);
            let (files, directory) = (list_file_names(self.disk, &aside)?.len(), aside.display());
            match self.retention {
                _ if files == 0 => {}
                DiscardedHistoryRetention::Permanent => tracing::warn!(
                    %directory,
                    files,
                    "moved data aside to sync with the leader; it may be the only copy, and stays until you delete it"
                ),
                DiscardedHistoryRetention::Latest => tracing::warn!(
                    %directory,
                    files,
                    "moved data aside to sync with the leader; it is superseded, and a later purge or sync deletes it"
                ),
            }
        }
        Ok(())
    }

    /// Copies the records from byte `offset` of the log at `path` into a new log in `aside`, without verifying them.
    fn copy_records(&self, path: &Path, mut offset: u64, aside: &Path) -> Result<(), Error> {
        let read = |offset, limit| {
            let mut bytes = Vec::new();
            let read = self.disk.read_from(path, offset).and_then(|file| file.take(limit).read_to_end(&mut bytes));
            read.map(|_| bytes).map_err(Error::io("read", path))
        };
        let head = read(offset, (RECORD_HEADER_BYTES + MIN_ENTRY_BYTES) as u64)?;
        let first = head.get(RECORD_HEADER_BYTES..).and_then(zxid_of);
        let Some(first) = first.filter(|first| *first > Zxid::ZERO) else { return Ok(()) };
        self.disk.create_dir_all(aside).map_err(Error::io("create", aside))?;
        let (mut copy, len) = (aside.join(log_name(first)), self.disk.len(path).map_err(Error::io("read", path))?);
        // If ZooKeeper has logged `first` twice, a log that was just moved here may have the same name.
        if exists(self.disk, &copy)? {
            copy.as_mut_os_string().push(".tail");
        }
        write_atomically(self.disk, &copy, |file| {
            file.write_all(&header().to_bytes()).map_err(Error::io("write", &copy))?;
            // Stop at the preallocated hole.
            while self.disk.next_data_offset(path, offset).map_err(Error::io("read", path))? < len {
                file.write_all(&read(offset, COPY_CHUNK_BYTES)?).map_err(Error::io("write", &copy))?;
                offset += COPY_CHUNK_BYTES;
            }
            Ok(())
        })
    }
}

/// Returns the paths of the subdirectories of `dir` for files kept with [`DiscardedHistoryRetention::Latest`]. They may
/// not exist.
pub fn superseded_directories(dir: &Path) -> [PathBuf; 2] {
    [REPLACED, TRUNCATED].map(|prefix| dir.join(latest(prefix)))
}

/// Deletes the files that were kept with [`DiscardedHistoryRetention::Latest`]. Only logs a failure, so that the caller
/// goes on to purge snapshots and logs.
pub fn purge_superseded(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) {
    for dir in [snap_dir, log_dir].into_iter().flat_map(superseded_directories) {
        if let Err(error) = clear(disk, &dir) {
            warn_undeletable(&error);
        }
    }
}

fn warn_undeletable(error: &Error) {
    tracing::warn!(%error, "cannot delete the files that a sync with the leader moved aside; delete them by hand");
}

fn latest(prefix: &str) -> String {
    format!("{prefix}.latest")
}

fn clear(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let files = list_file_names(disk, dir)?;
    for path in files.iter().map(|name| dir.join(name)) {
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    }
    if files.is_empty() { Ok(()) } else { disk.sync_dir(dir).map_err(Error::io("sync", dir)) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    #![allow(clippy::disallowed_methods, reason = "the test damages a real directory")]
    use super::*;
    use crate::storage::RealDisk;

    /// Regression test: if `truncated.latest` could not be emptied, every truncation failed, also after a restart.
    #[test]
    fn new_directory_is_used_if_the_latest_one_cannot_be_emptied() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join(latest(TRUNCATED)), "not a directory").unwrap();
        let retention = DiscardedHistoryRetention::Latest;
        let dir = DiscardedHistoryDir::new(&RealDisk, [home.path(); 2], TRUNCATED, Zxid(5), retention).unwrap();
        assert_eq!(dir.name, "truncated.5");
    }
}
