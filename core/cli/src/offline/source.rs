//! Resolves path arguments to log and snapshot files. A directory stands for the files in it, or in its `version-2`.

use std::io;
use std::path::{Path, PathBuf};

use menagerie_core::storage::{self, Disk, SnapshotFile};
use menagerie_core::wire::Zxid;

use super::{OfflineToolContext, OfflineToolError};

/// The subdirectory of `dataDir` and `dataLogDir` that contains the data files.
const VERSION_DIR: &str = "version-2";

/// Returns the log files that `arguments` refer to. The files of a directory are in zxid order.
pub(super) fn logs(disk: &dyn Disk, arguments: &[PathBuf]) -> Result<Vec<PathBuf>, OfflineToolError> {
    let mut files: Vec<PathBuf> = Vec::new();
    for argument in arguments {
        match directory(disk, argument)? {
            None => files.push(argument.clone()),
            Some(dir) => {
                let found = storage::log_files(disk, &dir)?;
                if found.is_empty() {
                    return Err(no_files_error(&dir, "log.<zxid>"));
                }
                files.extend(found.into_iter().map(|(_, path)| path));
            }
        }
    }
    // A shell expands `log.*` alphabetically, which puts `log.100` before `log.28`. Any other order is kept.
    for siblings in files.chunk_by_mut(|a, b| a.parent() == b.parent()) {
        if siblings.is_sorted() && siblings.iter().all(|path| first_zxid(path).is_some()) {
            siblings.sort_by_key(|path| first_zxid(path));
        }
    }
    Ok(files)
}

/// Returns the zxid in the name of a log file, or `None` if the name is not `log.<zxid>`.
pub(super) fn first_zxid(path: &Path) -> Option<u64> {
    u64::from_str_radix(path.file_name()?.to_str()?.strip_prefix("log.")?, 16).ok()
}

/// Returns the snapshot file `argument`, or all snapshots in that directory, oldest first.
pub(super) fn snapshots(disk: &dyn Disk, argument: &Path) -> Result<Vec<SelectedSnapshot>, OfflineToolError> {
    let Some(dir) = directory(disk, argument)? else {
        return Ok(vec![SelectedSnapshot::of_path(disk, argument)?]);
    };
    let found = storage::snapshot_files(disk, &dir)?;
    if found.is_empty() {
        return Err(no_files_error(&dir, "snapshot.<zxid>"));
    }
    Ok(found.into_iter().map(|file| SelectedSnapshot { file, name_has_zxid: true }).collect())
}

/// Returns the snapshot file `argument`, or the newest snapshot in that directory.
pub(super) fn snapshot(disk: &dyn Disk, argument: &Path) -> Result<SelectedSnapshot, OfflineToolError> {
    let newest = snapshots(disk, argument)?.pop().ok_or_else(|| no_files_error(argument, "snapshot.<zxid>"))?;
    if newest.file.path != argument {
        note!("note: reading {}, without any later transactions from the log", newest.file.path.display());
    }
    Ok(newest)
}

/// Returns the `version-2` subdirectory of `argument` if it has one, and otherwise `argument` itself. Returns `None` if
/// `argument` is a file.
///
/// # Errors
/// Fails if the path does not exist, or if it or its `version-2` cannot be read.
pub(super) fn directory(disk: &dyn Disk, argument: &Path) -> Result<Option<PathBuf>, OfflineToolError> {
    match disk.list(argument) {
        Ok(_) => {
            let inner = argument.join(VERSION_DIR);
            match disk.list(&inner) {
                Ok(_) => Ok(Some(inner)),
                Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                    Ok(Some(argument.to_owned()))
                }
                Err(source) => Err(storage::Error::Io { action: "read", path: inner, source }.into()),
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(None),
        Err(source) => Err(storage::Error::Io { action: "read", path: argument.to_owned(), source }.into()),
    }
}

/// Resolves `argument` with [`directory`] to its `version-2` subdirectory, or to itself if it has none. Fails if
/// `argument` is a file or cannot be read.
pub(super) fn data_directory(disk: &dyn Disk, argument: &Path) -> Result<PathBuf, OfflineToolError> {
    directory(disk, argument)?
        .ok_or_else(|| OfflineToolError::Usage(format!("{} is a file; expected a data directory", argument.display())))
}

/// Fails if the next server start will replace the files in `argument`, to finish a restore or a snapshot installation.
///
/// Ignores I/O errors: the check reads the subdirectory `restore`, and if `argument` is not a data directory, it may
/// have an unrelated entry with that name.
pub(super) fn refuse_pending_snapshot(disk: &dyn Disk, argument: &Path) -> Result<(), OfflineToolError> {
    let Ok(Some(dir)) = directory(disk, argument) else { return Ok(()) };
    match storage::check_no_pending_snapshot(disk, &dir) {
        Err(error @ storage::Error::PendingSnapshot { .. }) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Returns the parent directory of `file`, or `.` for a bare file name.
pub(super) fn parent_dir(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A snapshot file that a command-line argument selects. If the file was named directly, its name need not contain a
/// zxid.
#[derive(Debug)]
pub(super) struct SelectedSnapshot {
    pub(super) file: SnapshotFile,
    pub(super) name_has_zxid: bool,
}

impl SelectedSnapshot {
    fn of_path(disk: &dyn Disk, path: &Path) -> Result<Self, storage::Error> {
        if let Some(file) = SnapshotFile::from_path(path) {
            return Ok(SelectedSnapshot { file, name_has_zxid: true });
        }
        let compression = storage::snapshot::detect_compression(disk, path)?;
        let file = SnapshotFile { zxid: Zxid::ZERO, path: path.to_owned(), compression };
        Ok(SelectedSnapshot { file, name_has_zxid: false })
    }

    /// Returns the snapshot's file name.
    pub(super) fn name(&self) -> String {
        name(&self.file.path)
    }
}

/// Returns the last component of `path`, for display.
pub(super) fn name(path: &Path) -> String {
    path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned()
}

impl OfflineToolContext<'_> {
    /// Starts the progress display for reading `path`.
    pub(super) fn start_progress(&self, path: &Path) {
        crate::progress::begin_file(&self.progress, name(path), self.disk.len(path).unwrap_or(0));
    }
}

fn no_files_error(dir: &Path, pattern: &str) -> OfflineToolError {
    OfflineToolError::Refused(format!("there is no {pattern} in {}", dir.display()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Regression test: for a snapshot given by a bare file name, the logs were searched in the empty path and not
    /// found.
    #[test]
    fn bare_file_name_is_in_the_current_directory() {
        let homes = ["snapshot.5", "./snapshot.5", "a/snapshot.5"].map(|file| parent_dir(Path::new(file)).to_owned());
        assert_eq!(homes, [".", ".", "a"].map(PathBuf::from));
    }

    /// Regression test: a shell expands `log.*` alphabetically, so `log verify` reported intact logs as out of order.
    #[test]
    fn logs_from_a_wildcard_are_read_in_zxid_order() {
        let dir = tempfile::tempdir().unwrap();
        let arguments = ["log.1", "log.100", "log.28"].map(|file| dir.path().join(file));
        for path in &arguments {
            storage::RealDisk.create(path).unwrap();
        }
        let names: Vec<_> = logs(&storage::RealDisk, &arguments).unwrap().iter().map(|path| name(path)).collect();
        assert_eq!(names, ["log.1", "log.28", "log.100"]);
    }

    /// Regression test: an unreadable `version-2` counted as missing, so the tools reported that there were no files,
    /// and `log verify --snapshots` passed without checking the end of the log.
    #[test]
    fn unreadable_version_directory_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join(VERSION_DIR);
        // Unlike a missing permission, a link to itself causes an error for root too.
        std::os::unix::fs::symlink(&inner, &inner).unwrap();
        let error = directory(&storage::RealDisk, dir.path()).unwrap_err().to_string();
        assert!(error.contains(VERSION_DIR), "{error}");
    }
}
