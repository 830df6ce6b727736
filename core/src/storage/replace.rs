//! Puts a backup in the place of a server's snapshots and logs, in a way that survives a crash at any point.
//!
//! ```text
//!  restore/snapshot.<zxid>   decided: every start finishes it
//!  before-restore.<zxid>/    the old snapshots and logs, which nothing removes
//!  snapshot.<zxid>           done
//! ```

use std::path::{Path, PathBuf};

use super::backup::Backup;
use super::disk::Disk;
use super::epoch_files::EpochFile;
use super::error::Error;
use super::file_names::{log_files, snapshot_files, snapshot_name};
use super::install::{self, sync};
use crate::wire::Zxid;

const DECIDED: &str = "restore";

/// Writes the backup beside the files in `snap_dir`, durably. A server may be using them, and must not acknowledge anything afterwards.
///
/// # Errors
/// [`Error::Io`].
pub fn decide_restore(disk: &dyn Disk, snap_dir: &Path, backup: &Backup) -> Result<(), Error> {
    let dir = snap_dir.join(DECIDED);
    disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
    backup.write(disk, &dir, false).map(drop).inspect_err(|_| {
        // It may have its name already, and what was reported as failed should not surprise a later start.
        let _ = disk.remove(&dir.join(snapshot_name(backup.tree.last_zxid(), None)));
    })
}

/// Finishes what [`decide_restore`] has begun, if anything, and returns the zxid of the new state. Nobody else may use the directories.
///
/// # Errors
/// [`Error::Io`], [`Error::Corrupt`] for an epoch file.
pub fn finish_restore(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> Result<Option<Zxid>, Error> {
    let dir = snap_dir.join(DECIDED);
    let Some(decided) = snapshot_files(disk, &dir)?.pop() else { return Ok(None) };
    // Its name may be visible and not yet durable.
    sync(disk, &dir)?;
    install::finish(disk, snap_dir, log_dir)?;
    let aside = format!("before-restore.{:x}", decided.zxid.0);
    move_aside(disk, snap_dir, &aside, snapshot_files(disk, snap_dir)?.into_iter().map(|file| file.path))?;
    move_aside(disk, log_dir, &aside, log_files(disk, log_dir)?.into_iter().map(|(_, path)| path))?;
    let (epoch, accepted) = (decided.zxid.epoch(), EpochFile::accepted(snap_dir));
    // A promise is never taken back.
    accepted.write(disk, accepted.read(disk)?.unwrap_or(0).max(epoch))?;
    EpochFile::current(snap_dir).write(disk, epoch)?;
    let name = snap_dir.join(snapshot_name(decided.zxid, None));
    disk.rename(&decided.path, &name).map_err(Error::io("rename", &decided.path))?;
    sync(disk, snap_dir)?;
    sync(disk, &dir)?;
    Ok(Some(decided.zxid))
}

fn move_aside(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    files: impl ExactSizeIterator<Item = PathBuf>,
) -> Result<(), Error> {
    if files.len() > 0 {
        let aside = dir.join(name);
        disk.create_dir_all(&aside).map_err(Error::io("create", &aside))?;
        for file in files {
            disk.rename(&file, &aside.join(file.file_name().unwrap_or_default()))
                .map_err(Error::io("rename", &file))?;
        }
        sync(disk, &aside)?;
    }
    sync(disk, dir)
}
