//! Replaces a server's snapshots and logs with a backup. The procedure is safe against a crash at any point.
//!
//! ```text
//!  restore-staged/snapshot.<zxid>   received from `menagerie restore --server`; has no effect until it is committed
//!  restore/snapshot.<zxid>          committed; the next start completes the restore
//!  restore/before-restore.<zxid>    an empty file; names the directory that the pending restore moves files to
//!  before-restore.<zxid>/           the old snapshots and logs; never deleted automatically
//!  snapshot.<zxid>                  the restored state
//! ```

use std::path::{Path, PathBuf};

use super::aside::move_aside;
use super::backup::BackupContents;
use super::damage::forget_history;
use super::disk::{Disk, remove_durably, sync_dir};
use super::epoch_files::EpochFile;
use super::error::Error;
use super::file_names::{install_files, list_file_names, log_files, snapshot_files, snapshot_name};
use super::member_markers::MemberMarkerFileKind;
use super::{commit_marker, install};
use crate::wire::Zxid;

pub(super) const RESTORE_DIR: &str = "restore";
pub(super) const STAGING_DIR: &str = "restore-staged";
const ASIDE_PREFIX: &str = "before-restore.";

/// Durably writes `backup` to a subdirectory of `snap_dir`, replacing any backup staged earlier. The server's state is
/// not affected until [`commit_staged_restore`].
///
/// # Errors
/// Returns [`Error::Io`] if the backup cannot be written.
pub fn stage_restore(disk: &dyn Disk, snap_dir: &Path, backup: &BackupContents) -> Result<(), Error> {
    discard_staged_restore(disk, snap_dir)?;
    let dir = snap_dir.join(STAGING_DIR);
    disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
    backup.write(disk, &dir, false).map(drop)
}

/// Returns the last zxid of the staged backup, or `None` if none is staged.
///
/// # Errors
/// Returns [`Error::Io`] if the staging directory cannot be listed.
pub fn staged_restore(disk: &dyn Disk, snap_dir: &Path) -> Result<Option<Zxid>, Error> {
    Ok(snapshot_files(disk, &snap_dir.join(STAGING_DIR))?.pop().map(|file| file.zxid))
}

/// Deletes the staged backup, if there is one.
///
/// # Errors
/// Returns [`Error::Io`] if a file cannot be removed.
pub fn discard_staged_restore(disk: &dyn Disk, snap_dir: &Path) -> Result<(), Error> {
    let dir = snap_dir.join(STAGING_DIR);
    for path in list_file_names(disk, &dir)?.into_iter().map(|name| dir.join(name)) {
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    }
    Ok(())
}

/// Commits to restoring the backup that [`stage_restore`] wrote, with the same effect as [`commit_restore`]. Only
/// renames the file, so the time does not depend on the backup's size.
///
/// # Errors
/// Returns [`Error::Io`] if no backup with the last zxid `zxid` is staged, or if it cannot be moved.
pub fn commit_staged_restore(disk: &dyn Disk, snap_dir: &Path, zxid: Zxid) -> Result<(), Error> {
    let (dir, name) = (snap_dir.join(RESTORE_DIR), snapshot_name(zxid, None));
    let (staged, committed) = (snap_dir.join(STAGING_DIR).join(&name), dir.join(&name));
    disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
    disk.rename(&staged, &committed).map_err(Error::io("rename", &staged))?;
    // A later start must not complete a restore that was reported as failed.
    sync_dir(disk, &dir).inspect_err(|_| drop(disk.remove(&committed)))
}

/// Commits to a restore by durably writing `backup` to the `restore` subdirectory of `snap_dir`.
///
/// A server may still be using `snap_dir`, but must not acknowledge any write after this call.
///
/// # Errors
/// Returns [`Error::Io`] if the backup cannot be written.
pub fn commit_restore(disk: &dyn Disk, snap_dir: &Path, backup: &BackupContents) -> Result<(), Error> {
    let dir = snap_dir.join(RESTORE_DIR);
    disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
    backup.write(disk, &dir, false).map(drop).inspect_err(|_| {
        // The file may already have its final name. Delete it, so that a later start does not complete a restore that
        // was reported as failed.
        let _ = disk.remove(&dir.join(snapshot_name(backup.tree.last_zxid(), None)));
    })
}

/// Completes a restore started by [`commit_restore`] if one is pending, and logs where the old files are.
/// Requires exclusive access to both directories.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn finish_restore(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> Result<(), Error> {
    let dir = snap_dir.join(RESTORE_DIR);
    let Some(pending) = snapshot_files(disk, &dir)?.pop() else { return Ok(()) };
    // The backup's directory entry may not be durable yet.
    sync_dir(disk, &dir)?;
    install::finish(disk, snap_dir, log_dir)?;
    let snapshots: Vec<PathBuf> = snapshot_files(disk, snap_dir)?.into_iter().map(|file| file.path).collect();
    let logs: Vec<PathBuf> = log_files(disk, log_dir)?.into_iter().map(|(_, path)| path).collect();
    let aside_name = reserve_aside_name(disk, snap_dir, log_dir, pending.zxid)?;
    for (parent, files) in [(snap_dir, snapshots), (log_dir, logs)] {
        if let Some(aside) = move_aside(disk, parent, &aside_name, &files)? {
            let (zxid, directory) = (pending.zxid, aside.display());
            tracing::warn!(%zxid, %directory, "restoring a backup; the old files stay until you delete them");
        } else {
            // An interrupted call may have moved the files without making that durable.
            sync_dir(disk, parent)?;
        }
    }
    remove_durably(disk, &dir, &aside_name)?;
    forget_history(disk, snap_dir)?;
    MemberMarkerFileKind::UnconfirmedCopy.set(disk, snap_dir, false)?;
    let (epoch, accepted) = (pending.zxid.epoch(), EpochFile::accepted(snap_dir));
    // `acceptedEpoch` must never decrease.
    accepted.write(disk, accepted.read_or_zero(disk)?.max(epoch))?;
    EpochFile::current(snap_dir).write(disk, epoch)?;
    // The restored state counts as committed, so that the member refuses a leader that still has the old data.
    commit_marker::write_durably(disk, snap_dir, pending.zxid)?;
    let name = snap_dir.join(snapshot_name(pending.zxid, None));
    disk.rename(&pending.path, &name).map_err(Error::io("rename", &pending.path))?;
    sync_dir(disk, snap_dir)?;
    sync_dir(disk, &dir)?;
    Ok(())
}

/// Checks that the next start will not replace the logs and snapshots to complete a restore or a snapshot installation.
///
/// # Errors
/// Returns [`Error::PendingSnapshot`] or [`Error::Io`].
pub fn check_no_pending_snapshot(disk: &dyn Disk, snap_dir: &Path) -> Result<(), Error> {
    let restored = snapshot_files(disk, &snap_dir.join(RESTORE_DIR))?.pop().map(|file| file.path);
    let received = install_files(disk, snap_dir)?.pop().map(|(_, path)| path);
    restored.or(received).map_or(Ok(()), |path| Err(Error::PendingSnapshot { path }))
}

/// Returns a directory name that no earlier restore has used in `snap_dir` or `log_dir`, so that two histories are
/// never mixed. Records the name durably, so that an interrupted restore continues with the same directories.
fn reserve_aside_name(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path, zxid: Zxid) -> Result<String, Error> {
    let dir = snap_dir.join(RESTORE_DIR);
    if let Some(name) = list_file_names(disk, &dir)?.into_iter().find(|name| name.starts_with(ASIDE_PREFIX)) {
        return Ok(name);
    }
    let has_files = |path: &Path| list_file_names(disk, path).map(|names| !names.is_empty());
    let (mut name, mut attempt) = (format!("{ASIDE_PREFIX}{:x}", zxid.0), 1);
    while has_files(&snap_dir.join(&name))? || has_files(&log_dir.join(&name))? {
        attempt += 1;
        name = format!("{ASIDE_PREFIX}{:x}.{attempt}", zxid.0);
    }
    let marker = dir.join(&name);
    disk.create(&marker).map_err(Error::io("create", &marker))?;
    sync_dir(disk, &dir)?;
    Ok(name)
}
