//! Checks that a snapshot file is intact and holds the state that its name claims.

use std::collections::HashSet;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::items::SnapshotItem;
use super::reader::SnapshotReader;
use crate::state::tree::TreeLoadError;
use crate::storage::{Disk, Error, SnapshotFile};
use crate::wire::Zxid;

/// Checks a snapshot's checksums, structure and name as recovery does. Returns its uncompressed size in bytes.
///
/// Keeps a hash of each path instead of building the tree, because a running server may lack the memory for a second
/// one.
///
/// # Errors
/// Returns [`Error::Corrupt`] if a check fails, or [`Error::Io`].
pub fn verify(disk: &dyn Disk, file: &SnapshotFile, max_entry_bytes: usize) -> Result<u64, Error> {
    Ok(verify_and_visit(disk, file, max_entry_bytes, |_| {})?.offset())
}

/// Like [`verify`], but passes each item to `visit`, and returns the reader at the end of the file.
pub(crate) fn verify_and_visit(
    disk: &dyn Disk,
    file: &SnapshotFile,
    max_entry_bytes: usize,
    mut visit: impl FnMut(&SnapshotItem),
) -> Result<SnapshotReader, Error> {
    let mut reader = SnapshotReader::open(disk, file, max_entry_bytes)?;
    let hash = |path: &str| FixedState::default().hash_one(path);
    let mut path_hashes = HashSet::with_hasher(FixedState::default());
    while let Some(item) = reader.next_item()? {
        visit(&item);
        let SnapshotItem::Node { path, .. } = item else { continue };
        // The root has an empty path.
        if !path.is_empty() && !path.rsplit_once('/').is_some_and(|(parent, _)| path_hashes.contains(&hash(parent))) {
            return Err(Error::corrupt(&file.path, reader.offset(), TreeLoadError::NoParent { path }.to_string()));
        }
        path_hashes.insert(hash(&path));
    }
    if path_hashes.is_empty() {
        return Err(Error::corrupt(&file.path, reader.offset(), "it has no znodes"));
    }
    check_name(file, reader.digest().map(|digest| digest.zxid))?;
    Ok(reader)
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
