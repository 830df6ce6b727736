//! Backups. A backup is a snapshot file that is consistent at exactly one zxid, so it needs no transaction log.

use std::collections::BTreeMap;
use std::path::Path;

use super::disk::Disk;
use super::error::Error;
use super::file_names::SnapshotFile;
use super::snapshot::{self, LoadedSnapshotImage, SnapshotWriteOptions, WrittenSnapshot};
use crate::state::tree::{DataTree, SnapshotCursor};
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::txn::{Txn, TxnHeader};
use crate::wire::{OpCode, Zxid};

/// The data tree and the sessions as of one zxid.
#[derive(Debug)]
pub struct BackupContents {
    /// The data tree. Its last zxid is the zxid of the backup.
    pub tree: DataTree,
    /// Session timeouts in milliseconds, keyed by session id.
    pub sessions: BTreeMap<i64, i32>,
}

/// Options for restoring a backup as the start of a new history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupRestoreOptions {
    /// Whether to drop all sessions and their ephemeral znodes.
    pub without_ephemerals: bool,
    /// Number of epochs to add to the backup's epoch. Must exceed the number of elections since the backup was taken,
    /// or zxids will be reused.
    pub epochs_ahead: u32,
}

impl Default for BackupRestoreOptions {
    fn default() -> Self {
        BackupRestoreOptions { without_ephemerals: false, epochs_ahead: 1000 }
    }
}

/// An error from reading or restoring a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The file is corrupt or could not be read.
    #[error(transparent)]
    Storage(#[from] Error),
    /// The file is intact, but has no matching digest. It may be a fuzzy snapshot with partially applied writes.
    #[error(
        "the snapshot has no digest that matches its znodes, so it may be fuzzy and contain partially applied writes"
    )]
    Fuzzy,
    /// The file is intact, but lacks the ACLs of this many znodes. The digest does not cover ACLs.
    #[error("the snapshot lacks the ACLs of {0} znodes, which would deny all access after a restore")]
    MissingAcls(usize),
    /// `epochs_ahead` is 0, or so large that too few epochs would remain.
    #[error(
        "cannot restore {0} epochs ahead: use at least 1, and keep the resulting epoch below {RESTORE_EPOCH_LIMIT}"
    )]
    InvalidEpochsAhead(u32),
}

/// Exclusive upper bound for the epoch of a restored backup. Zxids are signed, so this leaves half of all epochs
/// unused.
const RESTORE_EPOCH_LIMIT: u32 = 1 << 30;

impl BackupContents {
    /// Reads a snapshot file and verifies its checksums and, unless `allow_fuzzy` is set, its digest and ACLs.
    ///
    /// The file may have any name and may be compressed. `max_length` is the maximum size of a string or buffer in
    /// bytes. For `seed`, see [`DataTree::with_seed`].
    ///
    /// # Errors
    /// Returns [`BackupError::Storage`], [`BackupError::Fuzzy`] or [`BackupError::MissingAcls`].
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
            compression: snapshot::detect_compression(disk, path)?,
        };
        let LoadedSnapshotImage { tree, sessions, digest, max_node_zxid } =
            snapshot::read(disk, &file, max_length, seed)?;
        // A snapshot of a tree without any transactions has no recorded digest.
        let expected = digest.map_or_else(|| DataTree::new().digest(), |recorded| recorded.digest);
        if expected != tree.digest() && !allow_fuzzy {
            return Err(BackupError::Fuzzy);
        }
        if tree.missing_acl_count() > 0 && !allow_fuzzy {
            return Err(BackupError::MissingAcls(tree.missing_acl_count()));
        }
        let mut backup = BackupContents { tree, sessions };
        let exact = digest.filter(|recorded| recorded.digest == backup.tree.digest());
        backup.set_last_zxid(exact.map_or(max_node_zxid, |recorded| recorded.zxid));
        Ok(backup)
    }

    /// Writes the backup to `dir` as a snapshot with a digest. If `last_zxid` is set, appends the last-zxid trailer
    /// that the `restore` command of ZooKeeper 3.9 requires.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the file cannot be written.
    pub fn write(&self, disk: &dyn Disk, dir: &Path, last_zxid: bool) -> Result<WrittenSnapshot, Error> {
        let options = SnapshotWriteOptions { last_zxid, ..SnapshotWriteOptions::default() };
        snapshot::write(disk, dir, SnapshotCursor::new(&self.tree), &self.sessions, &options, |visit| visit(&self.tree))
    }

    /// Prepares the backup to be the start of a new history: assigns it a new zxid and clears the ensemble
    /// configuration.
    ///
    /// Members assume that equal zxids mean equal states, and sync only the transactions between two zxids. The
    /// restored state therefore needs a unique zxid. It gets an epoch that the old history has not reached, and a
    /// counter that is a hash of the restored state. Members that restored the same backup agree on that zxid; any
    /// other member receives a snapshot from the leader.
    ///
    /// # Errors
    /// Returns [`BackupError::InvalidEpochsAhead`] if `options.epochs_ahead` is 0 or too large.
    pub fn start_new_history(&mut self, options: BackupRestoreOptions) -> Result<(), BackupError> {
        let backup_zxid = self.tree.last_zxid();
        let epoch = backup_zxid.epoch().saturating_add(options.epochs_ahead);
        if options.epochs_ahead == 0 || epoch >= RESTORE_EPOCH_LIMIT {
            return Err(BackupError::InvalidEpochsAhead(options.epochs_ahead));
        }
        if options.without_ephemerals {
            self.sessions.clear();
            self.tree.clear_session_passwords();
        }
        let restored = [backup_zxid.0 as u64, self.tree.digest(), self.sessions.len() as u64].map(u64::to_be_bytes);
        // Avoid 0, which no transaction uses. Stay at or below 2^30, because a standalone server keeps counting in this
        // epoch.
        let counter = (crc32fast::hash(restored.as_flattened()) >> 2) + 1;
        self.set_last_zxid(Zxid::new(epoch, counter));
        remove_orphaned_ephemerals(&mut self.tree, &self.sessions);
        self.tree.set_config(b"", Zxid::ZERO, 0);
        Ok(())
    }

    /// Stores the restoring server's member list, if a reconfig before the new history produced it. Call this after
    /// [`BackupContents::start_new_history`]. Changes neither the zxid nor the digest.
    ///
    /// The restore discards the log with that reconfig, and a member that starts with an outdated `zoo.cfg` must still
    /// find the current voters in its data.
    pub fn keep_members(&mut self, members: &EnsembleConfig) {
        let version = Zxid(members.version);
        if EnsembleConfig::is_reconfig_version(members.version) && version < self.tree.last_zxid() {
            self.tree.set_config(members.to_string().as_bytes(), version, 0);
        }
    }

    /// Sets the tree's last zxid by applying an error transaction, which changes nothing else.
    fn set_last_zxid(&mut self, zxid: Zxid) {
        self.tree.apply(&TxnHeader { zxid, ..TxnHeader::default() }, &Txn::Error { err: 0 }, &mut Vec::new());
    }
}

/// Removes the ephemeral znodes whose owner is not in `sessions`, and returns the session ids of these owners.
pub fn remove_orphaned_ephemerals(tree: &mut DataTree, sessions: &BTreeMap<i64, i32>) -> Vec<i64> {
    let orphans: Vec<i64> = tree.sessions_with_ephemerals().filter(|session| !sessions.contains_key(session)).collect();
    for session in &orphans {
        let (zxid, kind) = (tree.last_zxid(), OpCode::CloseSession.code());
        let header = TxnHeader { client_id: *session, zxid, kind, ..TxnHeader::default() };
        tree.apply(&header, &Txn::CloseSession { paths: None }, &mut Vec::new());
    }
    orphans
}
