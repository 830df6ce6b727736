//! A backup: a snapshot file that shows exactly one moment, and so needs no log.

use std::collections::BTreeMap;
use std::path::Path;

use super::disk::Disk;
use super::error::Error;
use super::file_names::SnapshotFile;
use super::snapshot::{self, Image, SnapshotOptions, Written};
use crate::tree::{DataTree, SnapshotCursor};
use crate::wire::txn::{Txn, TxnHeader};
use crate::wire::{OpCode, Zxid};

/// The state after one transaction.
#[derive(Debug)]
pub struct Backup {
    /// The tree; its last zxid names the moment.
    pub tree: DataTree,
    /// Session timeouts in milliseconds by id.
    pub sessions: BTreeMap<i64, i32>,
}

/// How a backup becomes the beginning of a new history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreOptions {
    /// Leave out all sessions, and their ephemeral znodes.
    pub without_ephemerals: bool,
    /// By how many epochs the new history begins after the backup: more than there were elections since, or zxids repeat.
    pub epochs_ahead: u32,
}

impl Default for RestoreOptions {
    fn default() -> Self {
        RestoreOptions { without_ephemerals: false, epochs_ahead: 1000 }
    }
}

/// Why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// It is damaged, or cannot be read.
    #[error(transparent)]
    Storage(#[from] Error),
    /// It is whole, and may show half of some writes.
    #[error(
        "the snapshot has no digest that matches its znodes, so it may have been written during writes and show half of some"
    )]
    Fuzzy,
    /// The new history would have no epoch, or none to spare.
    #[error(
        "a history cannot begin {0} epochs ahead: choose at least 1, and so few that the epoch stays below {LAST_EPOCH}"
    )]
    Epoch(u32),
}

/// Zxids are signed: as many epochs again are left after this one.
const LAST_EPOCH: u32 = 1 << 30;

impl Backup {
    /// Reads a snapshot file of any name, compressed or not, and checks its checksums and, unless `allow_fuzzy`, its digest. `max_length` is the
    /// longest string or buffer it may hold, in bytes; for `seed` see [`DataTree::with_seed`].
    ///
    /// # Errors
    /// [`BackupError::Storage`], [`BackupError::Fuzzy`].
    pub fn read(
        disk: &dyn Disk,
        path: &Path,
        max_length: usize,
        seed: u64,
        allow_fuzzy: bool,
    ) -> Result<Self, BackupError> {
        let file = SnapshotFile {
            zxid: Zxid::ZERO,
            path: path.to_owned(),
            compression: snapshot::compression_of(disk, path)?,
        };
        let Image { tree, sessions, digest, shows } = snapshot::read(disk, &file, max_length, seed)?;
        // Nobody records the digest of a tree that has seen no transaction.
        let expected = digest.map_or_else(|| DataTree::new().digest(), |recorded| recorded.digest);
        if expected != tree.digest() && !allow_fuzzy {
            return Err(BackupError::Fuzzy);
        }
        let mut backup = Backup { tree, sessions };
        let exact = digest.filter(|recorded| recorded.digest == backup.tree.digest());
        backup.move_to(exact.map_or(shows, |recorded| recorded.zxid));
        Ok(backup)
    }

    /// Writes it into `dir` as a snapshot with its digest. `last_zxid` adds the end that the restore of ZooKeeper 3.9 needs.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&self, disk: &dyn Disk, dir: &Path, last_zxid: bool) -> Result<Written, Error> {
        let options = SnapshotOptions { last_zxid, ..SnapshotOptions::default() };
        snapshot::write(disk, dir, SnapshotCursor::new(&self.tree), &self.sessions, &options, |see| see(&self.tree))
    }

    /// Makes it the beginning of a new history, without the old list of members.
    ///
    /// Members take equal zxids for equal states, and send each other only the transactions between two. So the state gets a zxid that no other
    /// has: an epoch that the old history has not reached, and a counter that is a hash of what was restored. Members that were given the same
    /// agree; any other is sent the leader's whole state.
    ///
    /// # Errors
    /// [`BackupError::Epoch`].
    pub fn begin_history(&mut self, options: RestoreOptions) -> Result<(), BackupError> {
        let moment = self.tree.last_zxid();
        let epoch = moment.epoch().saturating_add(options.epochs_ahead);
        if options.epochs_ahead == 0 || epoch >= LAST_EPOCH {
            return Err(BackupError::Epoch(options.epochs_ahead));
        }
        if options.without_ephemerals {
            self.sessions.clear();
        }
        let restored = [moment.0 as u64, self.tree.digest(), self.sessions.len() as u64].map(u64::to_be_bytes);
        // Never 0, which is no transaction's; and a standalone server, which goes on in this epoch, has room.
        let counter = (crc32fast::hash(restored.as_flattened()) >> 2) + 1;
        self.move_to(Zxid::new(epoch, counter));
        remove_orphans(&mut self.tree, &self.sessions);
        self.tree.set_config(b"", Zxid::ZERO, 0);
        Ok(())
    }

    /// A transaction that failed changes nothing but the last zxid.
    fn move_to(&mut self, zxid: Zxid) {
        self.tree.apply(&TxnHeader { zxid, ..TxnHeader::default() }, &Txn::Error { err: 0 }, &mut Vec::new());
    }
}

/// Removes the ephemeral znodes whose owners are not among `sessions`, and returns those owners.
pub fn remove_orphans(tree: &mut DataTree, sessions: &BTreeMap<i64, i32>) -> Vec<i64> {
    let orphans: Vec<i64> = tree.sessions_with_ephemerals().filter(|session| !sessions.contains_key(session)).collect();
    for session in &orphans {
        let (zxid, kind) = (tree.last_zxid(), OpCode::CloseSession.code());
        let header = TxnHeader { client_id: *session, zxid, kind, ..TxnHeader::default() };
        tree.apply(&header, &Txn::CloseSession { paths: None }, &mut Vec::new());
    }
    orphans
}
