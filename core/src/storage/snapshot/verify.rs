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
    let mut verifier = SnapshotVerifier::open(disk, file, max_entry_bytes)?;
    while verifier.next_item()?.is_some() {}
    Ok(verifier.reader().offset())
}

/// A snapshot reader that makes the checks of [`verify`] one item at a time.
pub(crate) struct SnapshotVerifier<'a> {
    file: &'a SnapshotFile,
    reader: SnapshotReader,
    path_hashes: HashSet<u64, FixedState>,
}

impl<'a> SnapshotVerifier<'a> {
    pub(crate) fn open(disk: &dyn Disk, file: &'a SnapshotFile, max_entry_bytes: usize) -> Result<Self, Error> {
        let reader = SnapshotReader::open(disk, file, max_entry_bytes)?;
        Ok(SnapshotVerifier { file, reader, path_hashes: HashSet::default() })
    }

    /// Returns the next item, or `None` if the file has ended and has passed all checks.
    pub(crate) fn next_item(&mut self) -> Result<Option<SnapshotItem>, Error> {
        let item = self.reader.next_item()?;
        let corrupt = |reason: String| Err(Error::corrupt(&self.file.path, self.reader.offset(), reason));
        let hash = |path: &str| FixedState::default().hash_one(path);
        match &item {
            Some(SnapshotItem::Node { path, .. }) => {
                let parent = path.rsplit_once('/').map(|(parent, _)| hash(parent));
                // The root has an empty path.
                if !path.is_empty() && !parent.is_some_and(|parent| self.path_hashes.contains(&parent)) {
                    return corrupt(TreeLoadError::NoParent { path: path.clone() }.to_string());
                }
                self.path_hashes.insert(hash(path));
            }
            Some(_) => {}
            None if self.path_hashes.is_empty() => return corrupt("it has no znodes".to_owned()),
            None => check_name(self.file, self.reader.digest().map(|digest| digest.zxid))?,
        }
        Ok(item)
    }

    pub(crate) fn reader(&self) -> &SnapshotReader {
        &self.reader
    }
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
