//! Formats and parses the file names of transaction logs and snapshots, and lists these files in a directory.

use std::io;
use std::path::{Path, PathBuf};

use super::snapshot::SnapshotCompression;
use super::{Disk, Error};
use crate::wire::Zxid;

/// A snapshot file, as described by its name. The contents have not been checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The zxid in the file name. The snapshot contains all transactions up to this zxid, and possibly later ones.
    pub zxid: Zxid,
    /// Path of the file.
    pub path: PathBuf,
    /// The compression format indicated by the file name's suffix, if any.
    pub compression: Option<SnapshotCompression>,
}

impl SnapshotFile {
    /// Parses the file name of `path`. Returns `None` if it is not the name of a snapshot.
    pub fn from_path(path: &Path) -> Option<Self> {
        let rest = path.file_name()?.to_str()?.strip_prefix("snapshot.")?;
        let (zxid, compression) = match rest.split_once('.') {
            None => (rest, None),
            Some((zxid, suffix)) => (zxid, Some(SnapshotCompression::from_suffix(suffix)?)),
        };
        Some(SnapshotFile { zxid: parse_hex_zxid(zxid)?, path: path.to_owned(), compression })
    }
}

/// Lists the log files in `dir` with their first zxids, in ascending order. A missing directory counts as empty.
pub fn log_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<(Zxid, PathBuf)>, Error> {
    files_with_prefix(disk, dir, "log.")
}

/// Lists the snapshot files in `dir` in ascending zxid order, without reading them. A missing directory counts as
/// empty.
pub fn snapshot_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotFile>, Error> {
    let mut files: Vec<_> =
        list_file_names(disk, dir)?.iter().filter_map(|name| SnapshotFile::from_path(&dir.join(name))).collect();
    files.sort_by_key(|file| file.zxid);
    Ok(files)
}

/// Lists the `install.<zxid>` files in `dir` in ascending zxid order. Such a file is a snapshot from the leader whose
/// installation has not finished.
pub(super) fn install_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<(Zxid, PathBuf)>, Error> {
    files_with_prefix(disk, dir, "install.")
}

/// Lists the files in `dir` whose name is `prefix` followed by a zxid, in ascending zxid order.
fn files_with_prefix(disk: &dyn Disk, dir: &Path, prefix: &str) -> Result<Vec<(Zxid, PathBuf)>, Error> {
    let mut files: Vec<_> = list_file_names(disk, dir)?
        .iter()
        .filter_map(|name| Some((parse_hex_zxid(name.strip_prefix(prefix)?)?, dir.join(name))))
        .collect();
    files.sort_unstable();
    Ok(files)
}

pub(super) fn install_name(zxid: Zxid) -> String {
    format!("install.{:x}", zxid.0)
}

pub(super) fn log_name(first: Zxid) -> String {
    format!("log.{:x}", first.0)
}

pub(super) fn snapshot_name(zxid: Zxid, compression: Option<SnapshotCompression>) -> String {
    let suffix = compression.map_or(String::new(), |format| format!(".{}", format.suffix()));
    format!("snapshot.{:x}{suffix}", zxid.0)
}

/// Lists all file names in `dir`. A missing directory counts as empty.
pub(super) fn list_file_names(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(Error::io("list", dir)),
    }
}

fn parse_hex_zxid(digits: &str) -> Option<Zxid> {
    // `from_str_radix` accepts a leading sign, which is not valid in a file name.
    let plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    plain.then(|| i64::from_str_radix(digits, 16).ok().map(Zxid)).flatten()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::storage::MemDisk;

    #[test]
    fn files_are_sorted_by_zxid_and_unrelated_names_are_ignored() {
        let (disk, dir) = (MemDisk::new(), Path::new("/d"));
        assert_eq!(log_files(&disk, dir).unwrap(), []);
        for name in [
            "log.10",
            "log.9",
            "log.",
            "log.+1",
            "log.g",
            "log.5.bak",
            "log",
            "snapshot.a",
            "snapshot.100000002.gz",
            "snapshot.9.tmp",
            "tmp.snapshot.9",
            "myid",
        ] {
            disk.insert_file(&dir.join(name), b"");
        }
        let logs: Vec<_> = log_files(&disk, dir).unwrap().into_iter().map(|(zxid, _)| zxid.0).collect();
        assert_eq!(logs, [9, 16]);
        let snapshots: Vec<_> =
            snapshot_files(&disk, dir).unwrap().into_iter().map(|file| (file.zxid, file.compression)).collect();
        assert_eq!(snapshots, [(Zxid(10), None), (Zxid::new(1, 2), Some(SnapshotCompression::Gzip))]);
        assert_eq!((log_name(Zxid(0x1f)), snapshot_name(Zxid(0), None)), ("log.1f".into(), "snapshot.0".into()));
    }
}
