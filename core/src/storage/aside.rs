//! Moves files into a subdirectory instead of deleting them. Recovery, purging and ZooKeeper ignore subdirectories.

use std::path::{Path, PathBuf};

use super::disk::{exists, sync_dir};
use super::{Disk, Error};

/// Durably moves `files`, which are in `dir`, into the subdirectory `name` of `dir`. Returns the subdirectory, or
/// `None` if `files` is empty.
///
/// No file is overwritten: if the subdirectory already has one of the names, `name.2`, `name.3`, … is used instead.
/// After a crash, each file is either in `dir` or in the subdirectory, and a call with the remaining files completes
/// the move. `name` must not start with `log` or `snapshot`, because ZooKeeper selects files by these prefixes.
///
/// # Errors
/// Returns [`Error::Io`]. Some files may already have been moved.
pub fn move_aside(disk: &dyn Disk, dir: &Path, name: &str, files: &[PathBuf]) -> Result<Option<PathBuf>, Error> {
    move_in_batches(disk, dir, name, files, files.len())
}

/// Like [`move_aside`], but makes each move durable before the next, so that a crash cannot leave a gap in a log.
pub(super) fn move_aside_in_order(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    files: &[PathBuf],
) -> Result<Option<PathBuf>, Error> {
    move_in_batches(disk, dir, name, files, 1)
}

fn move_in_batches(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    files: &[PathBuf],
    batch_size: usize,
) -> Result<Option<PathBuf>, Error> {
    if files.is_empty() {
        return Ok(None);
    }
    let mut aside = dir.join(name);
    let mut attempt = 1;
    while contains_any(disk, &aside, files)? {
        attempt += 1;
        aside = dir.join(format!("{name}.{attempt}"));
    }
    disk.create_dir_all(&aside).map_err(Error::io("create", &aside))?;
    for batch in files.chunks(batch_size) {
        for file in batch {
            disk.rename(file, &moved(&aside, file)).map_err(Error::io("rename", file))?;
        }
        // Sync the new entries first, so that a crash cannot leave a file in neither directory.
        sync_dir(disk, &aside)?;
        sync_dir(disk, dir)?;
    }
    Ok(Some(aside))
}

fn contains_any(disk: &dyn Disk, aside: &Path, files: &[PathBuf]) -> Result<bool, Error> {
    for file in files {
        if exists(disk, &moved(aside, file))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn moved(aside: &Path, file: &Path) -> PathBuf {
    aside.join(file.file_name().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::io::ErrorKind;

    use super::*;
    use crate::storage::MemDisk;

    #[test]
    fn earlier_file_with_the_same_name_is_kept() {
        let (disk, dir, file) = (MemDisk::new(), Path::new("/d"), PathBuf::from("/d/log.1"));
        for (bytes, expected) in [(b"one", "/d/old"), (b"two", "/d/old.2")] {
            disk.insert_file(&file, bytes);
            let aside = move_aside(&disk, dir, "old", std::slice::from_ref(&file)).unwrap();
            assert_eq!(aside, Some(expected.into()));
        }
        disk.crash(|_| 0);
        assert_eq!(disk.contents(Path::new("/d/old/log.1")).unwrap(), b"one");
        assert_eq!(disk.contents(Path::new("/d/old.2/log.1")).unwrap(), b"two");
        assert_eq!(disk.list(dir).unwrap(), [""; 0]);
    }

    #[test]
    fn crash_at_any_step_loses_no_file() {
        let (dir, files) = (Path::new("/d"), ["/d/log.1", "/d/log.2"].map(PathBuf::from));
        for (steps, kept) in (0..5).flat_map(|steps| (0..3).map(move |kept| (steps, kept))) {
            let disk = MemDisk::new();
            for file in &files {
                disk.insert_file(file, b"data");
            }
            disk.fail_after(steps, ErrorKind::Other);
            let _ = move_aside(&disk, dir, "old", &files);
            disk.crash(|all| all.min(kept));
            let remaining: Vec<_> = disk.list(dir).unwrap().iter().map(|name| dir.join(name)).collect();
            move_aside(&disk, dir, "old", &remaining).unwrap();
            assert_eq!(disk.list(Path::new("/d/old")).unwrap(), ["log.1", "log.2"], "{steps} {kept}");
        }
    }
}
