//! Installs a snapshot received from the leader (SNAP sync). The snapshot is first written next to the old files. A
//! rename commits the installation; after a crash, recovery rolls it forward.
//!
//! ```text
//!  tmp.install.<link>.<zxid>   being received; a restart deletes it and keeps the old state
//!  install.<zxid>              committed; a restart moves all logs and snapshots aside and uses the new state
//!  snapshot.<zxid>             installed
//! ```

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::discarded::{DiscardedHistoryDir, DiscardedHistoryRetention, REPLACED};
use super::disk::{TEMPORARY_PREFIX, sync_dir};
use super::file_names::{install_files, install_name, log_files, snapshot_files, snapshot_name};
use super::snapshot::{self, LoadedSnapshotImage};
use super::{Disk, Error, StorageRecoveryOptions, commit_marker, damage};
use crate::state::tree::DataTree;
use crate::wire::Zxid;

/// A complete snapshot from the leader, stored in a temporary file. Dropping it deletes the file unless it was
/// installed.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    zxid: Zxid,
    tree: DataTree,
    sessions: BTreeMap<i64, i32>,
}

impl ReceivedSnapshot {
    /// Returns the snapshot's zxid. It contains all transactions up to this zxid, and possibly later ones.
    pub fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the snapshot's data tree.
    pub fn tree(&self) -> &DataTree {
        &self.tree
    }

    /// Returns the snapshot's session timeouts in milliseconds, keyed by session id.
    pub fn sessions(&self) -> &BTreeMap<i64, i32> {
        &self.sessions
    }

    /// Takes the tree and the sessions, leaving empty ones. After
    /// [`LogAndSnapshotStore::install`](super::LogAndSnapshotStore::install), they equal the state that
    /// [`LogAndSnapshotStore::reload`](super::LogAndSnapshotStore::reload) would read.
    pub fn take_state(&mut self) -> (DataTree, BTreeMap<i64, i32>) {
        (std::mem::take(&mut self.tree), std::mem::take(&mut self.sessions))
    }

    /// Deletes the temporary file. If that fails, the next recovery deletes it.
    pub fn discard(self) {
        drop(self);
    }
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        // Fails harmlessly if the snapshot was installed, because the file has been renamed.
        let _ = self.disk.remove(&self.path);
    }
}

/// Reads a snapshot from `image` and stores it in an fsynced temporary file in `snap_dir`. Does not read past the end
/// of the snapshot.
///
/// The file is named after `link` and `zxid`, so this pair must be unique among the snapshots being received. May run
/// on any thread, concurrently with a [`LogAndSnapshotStore`](super::LogAndSnapshotStore). Memory use is the decoded
/// tree plus one string or buffer of at most `options.max_entry_bytes`.
///
/// # Errors
/// Returns [`Error::Corrupt`] if the snapshot is invalid or truncated, or [`Error::Io`]. The temporary file is deleted
/// on error.
pub fn receive_snapshot(
    disk: &Arc<dyn Disk>,
    snap_dir: &Path,
    link: u64,
    zxid: Zxid,
    image: &mut dyn Read,
    options: &StorageRecoveryOptions,
) -> Result<ReceivedSnapshot, Error> {
    let path = snap_dir.join(format!("{TEMPORARY_PREFIX}install.{link:x}.{:x}", zxid.0));
    let received_image =
        snapshot::save_stream(disk.as_ref(), &path, image, zxid, options.max_entry_bytes, options.seed);
    match received_image {
        Ok(LoadedSnapshotImage { tree, sessions, .. }) => {
            Ok(ReceivedSnapshot { disk: Arc::clone(disk), path, zxid, tree, sessions })
        }
        Err(error) => {
            // Best-effort cleanup. Recovery also removes leftover temporary files.
            let _ = disk.remove(&path);
            Err(error)
        }
    }
}

/// Commits the installation by renaming the file to `install.<zxid>`. Once [`finish`] has fsynced the directory, every
/// recovery yields this snapshot's state.
pub(super) fn commit(disk: &dyn Disk, snap_dir: &Path, received: &ReceivedSnapshot) -> Result<(), Error> {
    let committed = snap_dir.join(install_name(received.zxid));
    disk.rename(&received.path, &committed).map_err(Error::io("rename", &received.path))
}

/// Completes a committed installation, resuming it if it was interrupted. Returns the zxid of the installed snapshot,
/// or `None` if no installation was pending.
pub(super) fn finish(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> Result<Option<Zxid>, Error> {
    finish_with(disk, snap_dir, log_dir, DiscardedHistoryRetention::Permanent)
}

/// Completes a committed installation like [`finish`], but `retention` sets how long the replaced files are kept.
pub(super) fn finish_with(
    disk: &dyn Disk,
    snap_dir: &Path,
    log_dir: &Path,
    retention: DiscardedHistoryRetention,
) -> Result<Option<Zxid>, Error> {
    let mut committed = install_files(disk, snap_dir)?;
    let Some((zxid, path)) = committed.pop() else {
        return Ok(None);
    };
    if !committed.is_empty() {
        return Err(Error::Misplaced { path, reason: "there is more than one pending install.<zxid> snapshot" });
    }
    // The rename to `install.<zxid>` may not be durable yet. Fsync it before moving anything.
    sync_dir(disk, snap_dir)?;
    commit_marker::remove(disk, snap_dir)?;
    damage::keep_damaged_files(disk, snap_dir, log_dir, zxid)?;
    let snapshots = snapshot_files(disk, snap_dir)?;
    let logs: Vec<PathBuf> = log_files(disk, log_dir)?.into_iter().map(|(_, path)| path).collect();
    if let ([initial], []) = (&snapshots[..], &logs[..])
        && initial.zxid == Zxid::ZERO
    {
        // A new member has nothing to keep.
        disk.remove(&initial.path).map_err(Error::io("remove", &initial.path))?;
    } else if !(snapshots.is_empty() && logs.is_empty()) {
        // Move snapshots before logs, newest first. ZooKeeper ignores `install.<zxid>`, so if it is started midway, it
        // finds either the old state or logs without a snapshot, which it rejects.
        let aside = DiscardedHistoryDir::new(disk, [snap_dir, log_dir], REPLACED, zxid, retention)?;
        aside.add(snap_dir, &snapshots.into_iter().rev().map(|file| file.path).collect::<Vec<_>>())?;
        aside.add(log_dir, &logs)?;
        aside.warn([snap_dir, log_dir])?;
    }
    // The removals must be durable before the new snapshot gets its final name. That includes any made before a crash.
    sync_dir(disk, snap_dir)?;
    sync_dir(disk, log_dir)?;
    disk.rename(&path, &snap_dir.join(snapshot_name(zxid, None))).map_err(Error::io("rename", &path))?;
    sync_dir(disk, snap_dir)?;
    Ok(Some(zxid))
}
