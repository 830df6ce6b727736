//! Loads and validates a member's accepted and current epochs at startup.

use std::path::Path;

use super::{Disk, EpochFile, Error};
use crate::wire::Zxid;

/// A member's persistent Zab epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredEpochs {
    /// The highest epoch that the member has accepted from a leader.
    pub accepted: u32,
    /// The epoch of the last leader that the member finished syncing with. `None` if the member may have lost its data
    /// and has not synced with a leader since.
    pub current: Option<u32>,
}

/// Records in `snap_dir` whether the member may have lost earlier data.
///
/// If `lost` is true, [`read_epochs`] reports no current epoch until a new one is written. This also holds after a
/// crash in the middle of a sync with the leader. If `lost` is false, an earlier record is replaced by epoch 0.
///
/// # Errors
/// Returns [`Error::Io`] if `currentEpoch` cannot be read or written.
pub(super) fn set_history_lost(disk: &dyn Disk, snap_dir: &Path, lost: bool) -> Result<(), Error> {
    let current = EpochFile::current(snap_dir);
    match (lost, current.is_marked_no_history(disk)?) {
        (true, false) => current.mark_no_history(disk),
        (false, true) => current.write(disk, 0),
        _ => Ok(()),
    }
}

/// Reads the epoch files in `snap_dir`. `last_logged` is the last recovered zxid; missing files are created with its
/// epoch. If only `currentEpoch` is missing, that is damage.
///
/// A member may crash after logging transactions from a new leader but before writing the new `currentEpoch`. This
/// function then repairs `currentEpoch`. Like ZooKeeper, it uses a `currentEpoch.tmp` left by a ZooKeeper server.
/// Otherwise it uses the epoch of `last_logged`, provided that the member had accepted that epoch. This is safe because
/// a log that reaches into an epoch is a prefix of that leader's history and includes the leader's entire initial
/// history, which is exactly the meaning of `currentEpoch`.
///
/// # Errors
/// Returns [`Error::EpochMismatch`] if the files contradict each other or the log, [`Error::Corrupt`] or [`Error::Io`].
pub fn read_epochs(disk: &dyn Disk, snap_dir: &Path, last_logged: Zxid) -> Result<StoredEpochs, Error> {
    let logged = last_logged.epoch();
    let (accepted_file, current_file) = (EpochFile::accepted(snap_dir), EpochFile::current(snap_dir));
    let (stored_accepted, stored_current) = (accepted_file.read(disk)?, current_file.read(disk)?);
    let accepted = stored_accepted.unwrap_or(logged);
    if current_file.is_marked_no_history(disk)? {
        return Ok(StoredEpochs { accepted, current: None });
    }
    let mismatch = |reason| Error::EpochMismatch { dir: snap_dir.to_owned(), reason };
    let current = match stored_current {
        // Menagerie and ZooKeeper create `currentEpoch` before `acceptedEpoch`, so the file was lost. It may have
        // contained -1, so the epoch cannot be derived from the log.
        None if stored_accepted.is_some() => {
            return Err(mismatch(format!("currentEpoch is missing, although acceptedEpoch is {accepted}")));
        }
        None => logged,
        Some(current) if current >= logged => current,
        Some(current) => match (EpochFile::current_tmp(snap_dir).read(disk), stored_accepted) {
            (Err(error), _) if !error.is_corruption() => return Err(error),
            (Ok(Some(unfinished)), _) if unfinished >= logged => unfinished,
            (_, Some(stored_accepted)) if stored_accepted >= logged => logged,
            _ => {
                return Err(mismatch(format!(
                    "currentEpoch is {current}, yet the last transaction is {last_logged}, of epoch {logged}, and \
                     acceptedEpoch is missing or less than that epoch"
                )));
            }
        },
    };
    if accepted < current {
        return Err(mismatch(format!("acceptedEpoch is {accepted}, less than currentEpoch, which is {current}")));
    }
    if stored_current != Some(current) {
        current_file.write(disk, current)?;
    }
    if stored_accepted != Some(accepted) {
        accepted_file.write(disk, accepted)?;
    }
    Ok(StoredEpochs { accepted, current: Some(current) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;
    use std::io::ErrorKind;

    use super::*;
    use crate::storage::MemDisk;

    const DIR: &str = "/d";

    fn disk(files: &[(&str, &str)]) -> MemDisk {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new(DIR)).unwrap();
        for (name, text) in files {
            disk.insert_file(&Path::new(DIR).join(name), text.as_bytes());
        }
        disk
    }

    /// Returns the accepted and current epoch, or the error message. Also checks that both epochs survive a crash.
    fn read(last_logged: Zxid, files: &[(&str, &str)]) -> Result<(u32, u32), String> {
        let disk = disk(files);
        let epochs = read_epochs(&disk, Path::new(DIR), last_logged).map_err(|error| error.to_string())?;
        disk.crash(|_| 0);
        assert_eq!(EpochFile::accepted(Path::new(DIR)).read(&disk).unwrap(), Some(epochs.accepted));
        assert_eq!(EpochFile::current(Path::new(DIR)).read(&disk).unwrap(), epochs.current);
        Ok((epochs.accepted, epochs.current.unwrap()))
    }

    #[test]
    fn missing_epochs_default_to_the_last_logged_epoch() {
        assert_eq!(read(Zxid::ZERO, &[]), Ok((0, 0)));
        assert_eq!(read(Zxid::new(3, 9), &[]), Ok((3, 3)));
        assert!(read(Zxid::new(3, 9), &[("acceptedEpoch", "3")]).unwrap_err().contains("currentEpoch is missing"));
        assert_eq!(read(Zxid::new(3, 9), &[("currentEpoch", "3")]), Ok((3, 3)));
        assert_eq!(read(Zxid::new(3, 9), &[("acceptedEpoch", "5"), ("currentEpoch", "4")]), Ok((5, 4)));
    }

    /// ZooKeeper writes -1 to both epoch files of a member that may have lost its data.
    #[test]
    fn history_stays_lost_until_a_current_epoch_is_written() {
        let (disk, dir) = (disk(&[("acceptedEpoch", "-1"), ("currentEpoch", "5")]), Path::new(DIR));
        set_history_lost(&disk, dir, true).unwrap();
        disk.crash(|_| 0);
        assert_eq!(read_epochs(&disk, dir, Zxid::ZERO).unwrap(), StoredEpochs { accepted: 0, current: None });
        EpochFile::accepted(dir).write(&disk, 7).unwrap();
        // The leader's snapshot has arrived, but the transactions after it have not.
        assert_eq!(read_epochs(&disk, dir, Zxid::new(6, 2)).unwrap(), StoredEpochs { accepted: 7, current: None });
        EpochFile::current(dir).write(&disk, 7).unwrap();
        assert_eq!(read_epochs(&disk, dir, Zxid::new(6, 2)).unwrap(), StoredEpochs { accepted: 7, current: Some(7) });
    }

    #[test]
    fn lost_history_marker_can_be_cleared() {
        let disk = disk(&[("acceptedEpoch", "-1"), ("currentEpoch", "-1")]);
        set_history_lost(&disk, Path::new(DIR), false).unwrap();
        let epochs = read_epochs(&disk, Path::new(DIR), Zxid::ZERO).unwrap();
        assert_eq!(epochs, StoredEpochs { accepted: 0, current: Some(0) });
    }

    /// The member crashed after logging a new leader's transactions but before writing that leader's epoch.
    #[test]
    fn current_epoch_advances_to_the_logged_epoch_if_it_was_accepted() {
        let ahead = Zxid::new(5, 2);
        assert_eq!(read(ahead, &[("acceptedEpoch", "5"), ("currentEpoch", "3")]), Ok((5, 5)));
        assert_eq!(read(ahead, &[("acceptedEpoch", "7"), ("currentEpoch", "3")]), Ok((7, 5)));
        let refused = read(ahead, &[("acceptedEpoch", "4"), ("currentEpoch", "3")]).unwrap_err();
        assert!(refused.contains("currentEpoch is 3, yet the last transaction is 0x500000002"), "{refused}");
        assert!(read(ahead, &[("currentEpoch", "3")]).is_err());
    }

    #[test]
    fn current_epoch_tmp_from_zookeeper_is_adopted() {
        let (accepted, current) = (("acceptedEpoch", "6"), ("currentEpoch", "3"));
        let with = |zxid, tmp| read(zxid, &[accepted, current, ("currentEpoch.tmp", tmp)]);
        assert_eq!(with(Zxid::new(5, 2), "6"), Ok((6, 6)));
        // A stale or truncated `currentEpoch.tmp` is ignored. The current epoch becomes that of the last logged zxid,
        // which is allowed because `acceptedEpoch` is at least as high.
        assert_eq!(with(Zxid::new(5, 2), "2"), Ok((6, 5)));
        assert_eq!(with(Zxid::new(5, 2), ""), Ok((6, 5)));
        // `currentEpoch` is not behind the log, so `currentEpoch.tmp` is ignored.
        assert_eq!(with(Zxid::new(3, 2), "6"), Ok((6, 3)));
        assert!(with(Zxid::new(5, 2), "7").unwrap_err().contains("acceptedEpoch is 6, less than currentEpoch"));
    }

    #[test]
    fn accepted_epoch_below_current_epoch_is_rejected_without_writing() {
        let refused = read(Zxid::new(3, 9), &[("acceptedEpoch", "3"), ("currentEpoch", "4")]).unwrap_err();
        assert!(refused.contains("acceptedEpoch is 3, less than currentEpoch, which is 4"), "{refused}");
        let disk = disk(&[("currentEpoch", "4")]);
        disk.fail_after(0, ErrorKind::StorageFull);
        let refused = read_epochs(&disk, Path::new(DIR), Zxid::new(3, 9)).unwrap_err();
        assert_matches!(refused, Error::EpochMismatch { .. }, "{refused}");
    }
}
