//! The kinds of damage that a storage fault does to a member's files.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use menagerie_core::storage::{
    DAMAGED_FILE, DEFAULT_MAX_ENTRY_BYTES, Disk, LogReader, MemDisk, WATERMARKS_FILE, log_files,
};

/// A kind of damage to a member's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedFileDamage {
    /// One file is deleted.
    LostFile,
    /// One file is shortened, or its end is zeroed.
    LostTail,
    /// A block of one file is zeroed.
    ZeroedBlock,
    /// One bit of one file is inverted.
    FlippedBit,
    /// One bit of the last log record is inverted, and the `watermarks` file, which reveals lost data, may be out of
    /// date.
    FlippedBitInLastRecord,
    /// All transaction logs are deleted.
    EmptyLogDirectory,
    /// All files in the snapshot directory are deleted.
    EmptyDataDirectory,
}

impl InjectedFileDamage {
    /// Damages the durable files in `dirs`, the snapshot and the log directory. Returns the file that was picked, or
    /// `None` if there is none or a directory was emptied. The files `watermarks` and `damaged`, from which recovery
    /// detects damage, can be picked only if `may_change_evidence` is true.
    pub(super) fn apply(
        self,
        disk: &MemDisk,
        dirs: [&Path; 2],
        may_change_evidence: bool,
        rng: &mut fastrand::Rng,
    ) -> io::Result<Option<PathBuf>> {
        let list = |dir: &Path| disk.list(dir).map(|names| names.iter().map(|name| dir.join(name)).collect::<Vec<_>>());
        let mut files = [list(dirs[0])?, list(dirs[1])?].concat();
        match self {
            InjectedFileDamage::EmptyLogDirectory => files.retain(|path| has_prefix(path, "log.")),
            InjectedFileDamage::EmptyDataDirectory => files.retain(|path| path.parent() == Some(dirs[0])),
            InjectedFileDamage::FlippedBitInLastRecord => return flip_bit_in_last_record(disk, dirs[1], rng),
            _ => {
                files.retain(|path| {
                    may_change_evidence || !(path.ends_with(WATERMARKS_FILE) || path.ends_with(DAMAGED_FILE))
                });
                // Prefer the newest log. Recovery skips logs that the snapshot covers, so damage there may go unseen.
                let newest_log = files.iter().rfind(|path| has_prefix(path, "log.")).filter(|_| rng.bool());
                let Some(path) = newest_log.or_else(|| rng.choice(&files)) else { return Ok(None) };
                self.apply_to_file(disk, path, rng)?;
                return Ok(Some(path.clone()));
            }
        }
        files.sort();
        files.dedup();
        files.iter().try_for_each(|path| remove(disk, path))?;
        Ok(None)
    }

    fn apply_to_file(self, disk: &MemDisk, path: &Path, rng: &mut fastrand::Rng) -> io::Result<()> {
        let original = disk.contents(path)?;
        let written = original.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if self == InjectedFileDamage::LostFile || written == 0 {
            return remove(disk, path);
        }
        let (mut bytes, at) = (original.clone(), rng.usize(..written));
        match self {
            InjectedFileDamage::LostTail if rng.bool() => bytes.truncate(at),
            InjectedFileDamage::LostTail => bytes[at..].fill(0),
            InjectedFileDamage::ZeroedBlock => bytes[at / 512 * 512..written.min(at / 512 * 512 + 512)].fill(0),
            _ => bytes[at] ^= 1 << rng.u8(..8),
        }
        // Skip damage that increases the number in an epoch file. Recovery cannot tell it from an epoch that ZooKeeper
        // wrote.
        let epoch = |bytes: &[u8]| str::from_utf8(bytes).ok()?.trim().parse::<u32>().ok();
        if epoch(&bytes) <= epoch(&original) {
            disk.insert_file(path, &bytes);
        }
        Ok(())
    }
}

/// Returns the path of the newest log, and the byte range of its last valid record.
pub(super) fn last_record(disk: &MemDisk, log_dir: &Path) -> Option<(PathBuf, Range<usize>)> {
    let (_, path) = log_files(disk, log_dir).ok()?.pop()?;
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut reader = LogReader::open(&disk, &path, DEFAULT_MAX_ENTRY_BYTES).ok()?;
    let start = std::iter::from_fn(|| reader.next_entry().ok()?).last()?.offset;
    Some((path, start as usize..reader.offset() as usize))
}

fn flip_bit_in_last_record(disk: &MemDisk, log_dir: &Path, rng: &mut fastrand::Rng) -> io::Result<Option<PathBuf>> {
    let Some((path, record)) = last_record(disk, log_dir) else { return Ok(None) };
    let mut bytes = disk.contents(&path)?;
    bytes[rng.usize(record)] ^= 1 << rng.u8(..8);
    disk.insert_file(&path, &bytes);
    Ok(Some(path))
}

fn has_prefix(path: &Path, prefix: &str) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
}

fn remove(disk: &MemDisk, path: &Path) -> io::Result<()> {
    disk.remove(path)?;
    disk.sync_dir(path.parent().unwrap_or(path))
}
