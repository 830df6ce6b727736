//! Verifies the files that a restart would read while the server is running, and retires damaged ones once a new
//! snapshot has made them unnecessary.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::aside::move_aside_in_order;
use super::disk::{exists, write_atomically};
use super::file_names::{log_files, snapshot_files};
use super::snapshot::{SnapshotCompression, SnapshotVerifier};
use super::watermarks::DurableZxidWatermarks;
use super::{Disk, Error, LogIterator, SnapshotFile, move_aside};
use crate::wire::Zxid;

const COPY_BUFFER_BYTES: usize = 256 << 10;

/// The data directories of a running server, whose files a scrub (a background integrity check) verifies.
#[derive(Debug, Clone)]
pub struct ScrubDirectories {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The directory of the snapshots.
    pub snap_dir: PathBuf,
    /// The directory of the transaction logs.
    pub log_dir: PathBuf,
    /// Maximum size in bytes of a string, buffer or log entry.
    pub max_entry_bytes: usize,
}

/// Receives the progress of a scrub, and sets its pace.
pub trait ScrubPacer {
    /// Called before the file at `path` is read.
    fn before_file(&mut self, path: &Path);
    /// Called after `bytes` more bytes were verified. May block. Returning false ends the scrub without a finding.
    fn after_read(&mut self, bytes: u64) -> bool;
}

/// A reason why a restart could not recover the state from the newest snapshot.
#[derive(Debug)]
pub struct ScrubDamageReport {
    /// The newest snapshot, if it is damaged.
    pub snapshot: Option<SnapshotFile>,
    /// Whether the log is damaged or a file is missing. The snapshot may be damaged as well.
    pub is_log_damaged: bool,
    /// The first error that reading produced.
    pub error: Error,
}

impl ScrubDirectories {
    /// Returns the last durable zxid of each earlier epoch, followed by `last`, for [`ScrubDirectories::scrub`].
    pub fn durable_zxids(&self, last: Zxid) -> Vec<Zxid> {
        let marks = DurableZxidWatermarks::read(self.disk.as_ref(), &self.snap_dir).unwrap_or_default();
        marks.ends.into_iter().filter(|end| *end < last).chain([last]).collect()
    }

    /// Verifies the newest snapshot, and that the log continues it without a gap.
    ///
    /// `durable` lists, in ascending order, zxids that were durable before the call. A gap at the end of an epoch is
    /// found only if it contains one of them. Nothing after them is read, so the log may grow meanwhile. If files are
    /// purged, truncated or replaced meanwhile, the result is meaningless.
    ///
    /// # Errors
    /// Returns the damage. The log is verified even if the snapshot is damaged, because a restart reads the last log
    /// file even if a new snapshot covers it.
    pub fn scrub(&self, durable: &[Zxid], pacer: &mut impl ScrubPacer) -> Result<(), Box<ScrubDamageReport>> {
        match self.scrub_snapshot(|mut all| all.pop(), pacer) {
            Ok(None) => Ok(()),
            Ok(Some(base)) => self
                .scrub_log(base.zxid, durable, pacer)
                .map_err(|error| Box::new(ScrubDamageReport { snapshot: None, is_log_damaged: true, error })),
            Err(mut damage) => {
                if let Some(base) = &damage.snapshot {
                    damage.is_log_damaged = self.scrub_log(base.zxid, durable, pacer).is_err();
                }
                Err(damage)
            }
        }
    }

    /// Verifies the newest snapshot up to the zxid `applied`, which a repair has just written with `compression`.
    /// Returns the file, or `None` if `pacer` ended the scrub.
    ///
    /// If the compression setting has changed, the damaged snapshot may have the same zxid under another file name. The
    /// file with `compression` is then the one that is verified.
    ///
    /// # Errors
    /// Returns the damage if the snapshot is missing or cannot be read.
    pub fn scrub_replacement(
        &self,
        applied: Zxid,
        compression: Option<SnapshotCompression>,
        pacer: &mut impl ScrubPacer,
    ) -> Result<Option<SnapshotFile>, Box<ScrubDamageReport>> {
        let rank = |file: &SnapshotFile| (file.zxid, file.compression == compression);
        self.scrub_snapshot(|all| all.into_iter().filter(|file| file.zxid <= applied).max_by_key(rank), pacer)
    }

    /// Verifies the snapshot that `select` picks from all snapshots, which it gets in ascending zxid order.
    fn scrub_snapshot(
        &self,
        select: impl FnOnce(Vec<SnapshotFile>) -> Option<SnapshotFile>,
        pacer: &mut impl ScrubPacer,
    ) -> Result<Option<SnapshotFile>, Box<ScrubDamageReport>> {
        let none = || Error::SnapshotsGone { dir: self.snap_dir.clone() };
        let newest = snapshot_files(self.disk.as_ref(), &self.snap_dir).and_then(|all| select(all).ok_or_else(none));
        let file =
            newest.map_err(|error| Box::new(ScrubDamageReport { snapshot: None, is_log_damaged: true, error }))?;
        pacer.before_file(&file.path);
        let mut read = || -> Result<Option<SnapshotFile>, Error> {
            let mut verifier = SnapshotVerifier::open(self.disk.as_ref(), &file, self.max_entry_bytes)?;
            let mut offset = 0;
            while verifier.next_item()?.is_some() {
                if !pacer.after_read(verifier.reader().offset() - offset) {
                    return Ok(None);
                }
                offset = verifier.reader().offset();
            }
            Ok(Some(file.clone()))
        };
        read()
            .map_err(|error| Box::new(ScrubDamageReport { snapshot: Some(file.clone()), is_log_damaged: false, error }))
    }

    fn scrub_log(&self, base: Zxid, durable: &[Zxid], pacer: &mut impl ScrubPacer) -> Result<(), Error> {
        let through = durable.last().copied().unwrap_or(base);
        let files = log_files(self.disk.as_ref(), &self.log_dir)?;
        // Recovery reads the first of these files from its start, although the snapshot may cover most of it.
        let needed = &files[files.iter().rposition(|(first, _)| *first <= base.next()).unwrap_or(0)..];
        let from = needed.first().map_or(base, |(first, _)| *first);
        for (_, path) in needed {
            pacer.before_file(path);
        }
        let mut log = LogIterator::from_zxid(&self.disk, &self.log_dir, from, self.max_entry_bytes)?;
        let missing = |base, zxid| Error::NotLogged { zxid, base, dir: self.log_dir.clone() };
        let (mut reached, mut is_done) = (base, from > through);
        while !is_done && let Some(entry) = log.next_entry()? {
            if entry.zxid > base {
                let starts_epoch = entry.zxid.epoch() > reached.epoch() && entry.zxid.counter() == 1;
                let skips_durable = || durable.iter().any(|zxid| reached < *zxid && *zxid < entry.zxid);
                if entry.zxid != reached.next() && (!starts_epoch || skips_durable()) {
                    return Err(missing(reached, entry.zxid));
                }
                entry.decode()?;
                reached = entry.zxid;
            }
            if !pacer.after_read(entry.bytes.len() as u64) {
                return Ok(());
            }
            is_done = entry.zxid >= through;
        }
        if reached < through { Err(missing(reached, through)) } else { Ok(()) }
    }

    /// Copies the readable part of a damaged snapshot into the subdirectory `name`, and returns that subdirectory. Call
    /// this before a new snapshot with the same name overwrites the file. Moving the file instead could leave a crashed
    /// server without any snapshot. If the subdirectory already has a file with that name, it is kept instead.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the copy cannot be written.
    pub fn copy_aside(&self, file: &SnapshotFile, name: &str) -> Result<PathBuf, Error> {
        let dir = self.snap_dir.join(name);
        self.disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
        let path = dir.join(file.path.file_name().unwrap_or_default());
        if exists(self.disk.as_ref(), &path)? {
            return Ok(dir);
        }
        write_atomically(self.disk.as_ref(), &path, |copy| {
            let Ok(mut original) = self.disk.read_from(&file.path, 0) else { return Ok(()) };
            let mut buffer = vec![0; COPY_BUFFER_BYTES];
            while let Ok(count @ 1..) = original.read(&mut buffer) {
                copy.write_all(&buffer[..count]).map_err(Error::io("write", &path))?;
            }
            Ok(())
        })?;
        Ok(dir)
    }

    /// Moves the files that `damage` has made useless into subdirectories called `name`. Returns the subdirectories
    /// that received files.
    ///
    /// The log must have been rolled at `rolled`, and the new snapshot, `fresh`, must be verified and not older.
    /// If the log is damaged, all earlier logs and snapshots are moved: recovery from one of these snapshots, or a DIFF
    /// sync from these logs, would have to cross the damage.
    ///
    /// # Errors
    /// Returns [`Error::Io`]. The remaining files still yield the full state.
    pub fn retire(
        &self,
        damage: &ScrubDamageReport,
        rolled: Zxid,
        fresh: &SnapshotFile,
        name: &str,
    ) -> Result<Vec<PathBuf>, Error> {
        let disk = self.disk.as_ref();
        let (mut snapshots, mut logs) = (Vec::new(), Vec::new());
        if damage.is_log_damaged {
            let old = snapshot_files(disk, &self.snap_dir)?.into_iter().filter(|file| file.zxid < rolled);
            snapshots.extend(old.map(|file| file.path));
            let old = log_files(disk, &self.log_dir)?.into_iter().filter(|(first, _)| *first <= rolled);
            logs.extend(old.map(|(_, path)| path));
        }
        if let Some(file) = &damage.snapshot
            && file.path != fresh.path
            && !snapshots.contains(&file.path)
            && exists(disk, &file.path)?
        {
            snapshots.push(file.path.clone());
        }
        // Snapshots first and oldest logs first, so that a crash leaves no new gap.
        let moved = [
            move_aside(disk, &self.snap_dir, name, &snapshots)?,
            move_aside_in_order(disk, &self.log_dir, name, &logs)?,
        ];
        let mut directories: Vec<PathBuf> = moved.into_iter().flatten().collect();
        directories.dedup_by(|left, right| disk.is_same_dir(left, right));
        Ok(directories)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::collections::BTreeMap;

    use super::*;
    use crate::state::tree::{DataTree, SnapshotCursor};
    use crate::storage::fixtures::disk_with_dir;
    use crate::storage::snapshot::{self, SnapshotWriteOptions};
    use crate::storage::{MemDisk, StorageRecoveryOptions, TxnLog, TxnLogOptions, recover};
    use crate::wire::jute::Encode;
    use crate::wire::txn::{Txn, TxnHeader, TxnRecord};

    const DURABLE: [Zxid; 2] = [Zxid::new(1, 6), Zxid::new(2, 3)];
    const NEEDED: [&str; 4] = ["snapshot.100000002", "log.100000001", "log.100000004", "log.200000001"];

    /// Counts the verified bytes, and ends the scrub at a limit.
    struct StopAfterBytesScrubPacer(u64);

    impl ScrubPacer for StopAfterBytesScrubPacer {
        fn before_file(&mut self, _: &Path) {}

        fn after_read(&mut self, bytes: u64) -> bool {
            self.0 = self.0.saturating_sub(bytes);
            self.0 > 0
        }
    }

    fn record(zxid: Zxid) -> TxnRecord {
        let txn = Txn::SetData { path: "/".to_owned(), data: Some("data".into()), version: 1 };
        TxnRecord { header: TxnHeader { zxid, kind: txn.kind().code(), ..TxnHeader::default() }, txn, digest: None }
    }

    fn write_snapshot(disk: &MemDisk, zxid: Zxid) {
        let (mut tree, record) = (DataTree::new(), record(zxid));
        tree.apply(&record.header, &record.txn, &mut Vec::new());
        let (cursor, options) = (SnapshotCursor::new(&tree), SnapshotWriteOptions::default());
        snapshot::write(disk, Path::new("/d"), cursor, &BTreeMap::new(), &options, |visit| visit(&tree)).unwrap();
    }

    /// Returns a directory with the files in `NEEDED`.
    fn fixture() -> (MemDisk, ScrubDirectories) {
        let ((disk, shared), dir) = (disk_with_dir("/d"), PathBuf::from("/d"));
        let options = TxnLogOptions { pre_alloc_bytes: 0, ..TxnLogOptions::default() };
        let mut log = TxnLog::open(Arc::clone(&shared), &dir, options);
        for (epoch, counters) in [(1, 1..=3), (1, 4..=6), (2, 1..=3)] {
            for zxid in counters.map(|counter| Zxid::new(epoch, counter)) {
                log.append(zxid, &record(zxid).to_bytes()).unwrap();
            }
            log.roll().unwrap();
        }
        write_snapshot(&disk, Zxid::new(1, 2));
        (disk, ScrubDirectories { disk: shared, snap_dir: dir.clone(), log_dir: dir, max_entry_bytes: 4096 })
    }

    fn scrub(files: &ScrubDirectories) -> Option<Box<ScrubDamageReport>> {
        files.scrub(&DURABLE, &mut StopAfterBytesScrubPacer(u64::MAX)).err()
    }

    /// Writes a new snapshot and retires the damaged files. Returns the directories that received them.
    fn repair(disk: &MemDisk, files: &ScrubDirectories) -> Vec<PathBuf> {
        let (damage, mut pacer) = (scrub(files).unwrap(), StopAfterBytesScrubPacer(u64::MAX));
        write_snapshot(disk, DURABLE[1]);
        let fresh = files.scrub_replacement(Zxid(i64::MAX), None, &mut pacer).unwrap().unwrap();
        files.retire(&damage, DURABLE[1], &fresh, "damaged").unwrap()
    }

    /// Regression test: the copy of a damaged snapshot could be lost in a crash, or overwritten by the next repair.
    #[test]
    fn copy_of_a_damaged_snapshot_is_durable_and_never_overwritten() {
        let (disk, files) = fixture();
        let file = snapshot_files(&disk, &files.snap_dir).unwrap().remove(0);
        for bytes in [b"one", b"two"] {
            disk.insert_file(&file.path, bytes);
            let copy = files.copy_aside(&file, "damaged").unwrap().join(NEEDED[0]);
            disk.crash(|_| 0);
            assert_eq!(disk.contents(&copy).unwrap(), b"one");
        }
    }

    #[test]
    fn failed_copy_of_a_damaged_snapshot_is_repeated() {
        for steps in 0..6 {
            let (disk, files) = fixture();
            let file = snapshot_files(&disk, &files.snap_dir).unwrap().remove(0);
            disk.fail_after(steps, std::io::ErrorKind::Other);
            let _ = files.copy_aside(&file, "damaged");
            disk.clear_fault();
            let copy = files.copy_aside(&file, "damaged").unwrap().join(NEEDED[0]);
            assert_eq!(disk.contents(&copy).unwrap(), disk.contents(&file.path).unwrap(), "{steps}");
        }
    }

    /// Regression test: the scrub passed such a snapshot, although recovery rejects it.
    #[test]
    fn snapshot_that_is_older_than_its_name_is_found() {
        let (disk, files) = fixture();
        let older = disk.contents(Path::new("/d/snapshot.100000002")).unwrap();
        disk.insert_file(Path::new("/d/snapshot.200000003"), &older);
        let damage = scrub(&files).unwrap();
        assert_eq!(damage.snapshot.map(|file| file.zxid), Some(DURABLE[1]));
    }

    /// Regression test: the scrub verified only the checksums, and Adler-32 misses some changes of a few bytes.
    #[test]
    fn snapshot_with_valid_checksums_but_a_missing_parent_is_found() {
        let ((disk, files), path) = (fixture(), Path::new("/d/snapshot.100000002"));
        let mut bytes = disk.contents(path).unwrap();
        // Adding 1, -2 and 1 to consecutive bytes keeps the checksum.
        let name = bytes.windows(9).position(|name| name == b"zookeeper").unwrap();
        bytes[name..name + 9].copy_from_slice(b"zpmleeper");
        disk.insert_file(path, &bytes);
        let damage = scrub(&files).unwrap();
        assert!(damage.snapshot.is_some() && damage.error.to_string().contains("parent"), "{damage:?}");
    }

    /// Regression test: the scrub did not decode the transactions, although recovery does.
    #[test]
    fn transaction_with_a_valid_checksum_but_a_wrong_length_is_found() {
        let ((disk, files), path) = (fixture(), Path::new("/d/log.100000004"));
        let mut bytes = disk.contents(path).unwrap();
        let length = bytes.windows(6).position(|field| field == b"\0\x04data").unwrap();
        bytes[length..length + 3].copy_from_slice(b"\x01\x02e");
        disk.insert_file(path, &bytes);
        assert!(scrub(&files).unwrap().is_log_damaged);
    }

    #[test]
    fn every_flipped_bit_lost_tail_and_lost_file_is_found() {
        for name in NEEDED {
            let ((disk, files), path) = (fixture(), Path::new("/d").join(name));
            let intact = disk.contents(&path).unwrap();
            assert!(scrub(&files).is_none());
            // No reader uses the version and the database id in a log's header.
            for at in (0..intact.len()).filter(|at| name.starts_with("snapshot") || !(4..16).contains(at)) {
                let mut bytes = intact.clone();
                bytes[at] ^= 0x10;
                disk.insert_file(&path, &bytes);
                assert!(scrub(&files).is_some(), "{name}, byte {at}");
            }
            disk.insert_file(&path, &intact[..intact.len() - 1]);
            assert!(scrub(&files).is_some(), "{name} is too short");
            disk.remove(&path).unwrap();
            assert!(scrub(&files).is_some(), "{name} is missing");
        }
    }

    /// Regression test: the message claimed that an empty directory had logs, and advised `snapshot.trust.empty`.
    #[test]
    fn empty_directory_is_reported_as_a_missing_snapshot() {
        let (disk, files) = fixture();
        for name in NEEDED {
            disk.remove(&Path::new("/d").join(name)).unwrap();
        }
        let message = scrub(&files).unwrap().error.to_string();
        assert!(message.starts_with("/d contains no snapshot") && !message.contains("trust.empty"), "{message}");
    }

    #[test]
    fn nothing_is_read_after_the_last_durable_zxid_or_after_the_pacer_stops() {
        let ((disk, files), path) = (fixture(), Path::new("/d/log.200000001"));
        let bytes = disk.contents(path).unwrap();
        disk.insert_file(path, &bytes[..bytes.len() - 5]);
        assert!(files.scrub(&[DURABLE[0], Zxid::new(2, 2)], &mut StopAfterBytesScrubPacer(u64::MAX)).is_ok());
        assert!(files.scrub(&DURABLE, &mut StopAfterBytesScrubPacer(1)).is_ok());
        assert!(scrub(&files).is_some());
    }

    #[test]
    fn retiring_a_damaged_log_leaves_the_full_state_and_no_gap() {
        let (disk, files) = fixture();
        disk.insert_file(Path::new("/d/log.100000004"), b"not a transaction log");
        assert_eq!(repair(&disk, &files), [Path::new("/d/damaged")]);
        assert_eq!(disk.list(Path::new("/d/damaged")).unwrap().len(), NEEDED.len());
        assert!(scrub(&files).is_none());
        let recovered =
            recover(&files.disk, &files.snap_dir, &files.log_dir, &StorageRecoveryOptions::default()).unwrap();
        assert_eq!(recovered.last_zxid, DURABLE[1]);
    }

    /// Regression test: only the snapshot was reported and retired, so an idle server could not restart after a repair.
    #[test]
    fn damaged_log_is_retired_together_with_a_damaged_snapshot() {
        // In the second case, the replacement overwrites the damaged snapshot.
        for name in ["/d/snapshot.100000002", "/d/snapshot.200000003"] {
            let (disk, files) = fixture();
            disk.insert_file(Path::new(name), b"not a snapshot");
            disk.insert_file(Path::new("/d/log.200000001"), b"not a transaction log");
            repair(&disk, &files);
            let recovered = recover(&files.disk, &files.snap_dir, &files.log_dir, &StorageRecoveryOptions::default());
            assert_eq!(recovered.unwrap().last_zxid, DURABLE[1], "{name}");
        }
    }
}
