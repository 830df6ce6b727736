//! Checks that a snapshot file is intact and holds the state that its name claims.

use super::reader::SnapshotReader;
use crate::storage::{Disk, Error, SnapshotFile};
use crate::wire::Zxid;

/// Checks a snapshot's checksums and name as recovery does, without building its tree. Returns its uncompressed size in
/// bytes.
///
/// # Errors
/// Returns [`Error::Corrupt`] if a check fails, or [`Error::Io`].
pub fn verify(disk: &dyn Disk, file: &SnapshotFile, max_entry_bytes: usize) -> Result<u64, Error> {
    let mut reader = SnapshotReader::open(disk, file, max_entry_bytes)?;
    while reader.next_item()?.is_some() {}
    check_name(file, reader.digest().map(|digest| digest.zxid))?;
    Ok(reader.offset())
}

/// Fails if the zxid of a snapshot's digest shows that the file was renamed, or overwritten with an older snapshot.
pub(crate) fn check_name(file: &SnapshotFile, digest_zxid: Option<Zxid>) -> Result<(), Error> {
    // The digest is computed after the file is named, so its zxid is normally at least the one in the name. ZooKeeper's
    // can be one transaction older. If the counter is 0 or 1, that transaction may be in any earlier epoch.
    if file.zxid.counter() > 1 && digest_zxid.is_some_and(|zxid| zxid.0 < file.zxid.0 - 1) {
        return Err(Error::corrupt(&file.path, 0, "it holds an older state than its name says"));
    }
    Ok(())
}
