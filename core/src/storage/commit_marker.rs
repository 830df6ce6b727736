//! The file `committedZxid`, which holds a zxid up to which the log is known to be committed.
//!
//! A log does not show where its committed part ends. This file lets a restarted member refuse a leader that lacks
//! committed transactions, and shows a loss if the log ends earlier. It is only a lower bound: it is written lazily,
//! and a missing or damaged file counts as zero. ZooKeeper ignores it.

use std::io::{self, Read};
use std::path::Path;

use super::disk::{self, TEMPORARY_PREFIX};
use super::{Disk, Error, checksum};
use crate::wire::Zxid;

/// Name of the file in the snapshot directory.
pub const FILE_NAME: &str = "committedZxid";
/// Maximum number of bytes read from the file; enough for a zxid and a checksum.
const MAX_FILE_BYTES: u64 = 64;

/// Returns the recorded zxid, or zero if there is none. `last_logged` is the zxid at which the log ends.
///
/// A record beyond `last_logged` is removed, because transactions logged from now on may have lower zxids without being
/// committed. So do not call this for a log that is shorter only because files are missing.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be read or removed.
pub fn recover(disk: &dyn Disk, snap_dir: &Path, last_logged: Zxid) -> Result<Zxid, Error> {
    let recorded = read(disk, snap_dir)?;
    if recorded <= last_logged { Ok(recorded) } else { remove(disk, snap_dir).map(|()| Zxid::ZERO) }
}

/// Returns the recorded zxid, or zero if the file is missing or damaged.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be read.
pub fn read(disk: &dyn Disk, snap_dir: &Path) -> Result<Zxid, Error> {
    let (path, mut bytes) = (snap_dir.join(FILE_NAME), Vec::new());
    match disk.read_from(&path, 0).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Zxid::ZERO),
        read => read.map_err(Error::io("read", &path))?,
    };
    Ok(decode(&bytes).unwrap_or(Zxid::ZERO))
}

/// Records `zxid`, which must be committed and durable in the log. Does not fsync.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be written. The previous record then remains.
pub fn write(disk: &dyn Disk, snap_dir: &Path, zxid: Zxid) -> Result<(), Error> {
    let temporary = snap_dir.join(format!("{TEMPORARY_PREFIX}{FILE_NAME}"));
    let written = disk.create(&temporary).and_then(|mut file| file.write_all(encode(zxid).as_bytes()));
    written.and_then(|()| disk.rename(&temporary, &snap_dir.join(FILE_NAME))).map_err(Error::io("write", &temporary))
}

/// Records `zxid` as committed. Unlike [`write()`], fsyncs the file and its directory.
pub(super) fn write_durably(disk: &dyn Disk, snap_dir: &Path, zxid: Zxid) -> Result<(), Error> {
    disk::write_text_atomically(disk, &snap_dir.join(FILE_NAME), &encode(zxid))
}

/// Durably deletes the `committedZxid` file, if it exists.
pub(super) fn remove(disk: &dyn Disk, snap_dir: &Path) -> Result<(), Error> {
    disk::remove_durably(disk, snap_dir, FILE_NAME)
}

fn encode(zxid: Zxid) -> String {
    format!("{:x} {:x}\n", zxid.0, checksum::compute(&zxid.0.to_be_bytes()))
}

fn decode(bytes: &[u8]) -> Option<Zxid> {
    let text = std::str::from_utf8(bytes).ok()?;
    let zxid = Zxid(i64::from_str_radix(text.split_once(' ')?.0, 16).ok()?);
    (encode(zxid) == text).then_some(zxid)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::storage::MemDisk;

    #[test]
    fn damaged_record_or_record_beyond_the_log_counts_as_zero() {
        let (disk, dir, zxid, later) = (MemDisk::new(), Path::new("/d"), Zxid::new(1, 7), Zxid::new(9, 9));
        disk.create_dir_all(dir).unwrap();
        write(&disk, dir, zxid).unwrap();
        assert_eq!(recover(&disk, dir, zxid).unwrap(), zxid);
        assert_eq!(recover(&disk, dir, Zxid::new(1, 6)).unwrap(), Zxid::ZERO);
        assert_eq!(recover(&disk, dir, later).unwrap(), Zxid::ZERO, "the outdated record must not come back");
        for index in 0..encode(zxid).len() {
            let mut bytes = encode(zxid).into_bytes();
            bytes[index] ^= 1;
            disk.insert_file(&dir.join(FILE_NAME), &bytes);
            assert_eq!(recover(&disk, dir, later).unwrap(), Zxid::ZERO, "byte {index}");
        }
    }
}
