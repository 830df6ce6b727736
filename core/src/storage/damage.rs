//! The marker files of a server that may have lost data, and the handling of its damaged files.
//!
//! ```text
//!  damaged           the logs and snapshots cannot be trusted; the file contains a zxid and the reason
//!  acceptLoss        the operator has run `menagerie accept-loss`; the next start consumes the file
//!  damaged.<zxid>/   the files that `snapshot.<zxid>` replaced; never deleted automatically
//! ```

use std::io::{self, Read};
use std::path::Path;

use super::aside::move_aside;
use super::disk::{self, exists, remove_durably};
use super::file_names::{log_files, snapshot_files};
use super::watermarks::{WATERMARKS_FILE, durable_zxids};
use super::{Disk, EpochFile, Error, commit_marker};
use crate::wire::Zxid;

/// The name of the file that marks the logs and snapshots as damaged.
pub const DAMAGED_FILE: &str = "damaged";
const ACCEPT_LOSS_FILE: &str = "acceptLoss";
/// Maximum number of bytes read from the `damaged` file.
const MAX_RECORD_BYTES: u64 = 4096;

/// The contents of the marker file `damaged`, which records across restarts that the logs and snapshots cannot be
/// trusted, and why.
struct StorageDamageMarker {
    /// The files count as intact again only if recovery reaches this zxid. Deleting or shortening a damaged file
    /// removes the evidence of the damage, but does not undo it.
    required: Zxid,
    reason: String,
}

/// Records the operator's decision to continue with the data that is still readable. It takes effect at the server's
/// next start. Returns the reason for the loss, or `None`, without writing anything, if no loss is recorded.
///
/// May be called while a server is using `snap_dir`.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn accept_loss(disk: &dyn Disk, snap_dir: &Path) -> Result<Option<String>, Error> {
    if !is_loss_recorded(disk, snap_dir)? {
        return Ok(None);
    }
    let (reason, path) = (reason(disk, snap_dir)?, snap_dir.join(ACCEPT_LOSS_FILE));
    // The file is empty, so it needs no temporary file, which a starting server could delete.
    disk.create(&path).map_err(Error::io("create", &path))?;
    disk::sync_dir(disk, snap_dir)?;
    Ok(Some(reason))
}

/// Returns whether a server has recorded in `snap_dir` that it may have lost data.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn is_loss_recorded(disk: &dyn Disk, snap_dir: &Path) -> Result<bool, Error> {
    Ok(is_damaged(disk, snap_dir)? || EpochFile::current(snap_dir).is_marked_no_history(disk)?)
}

/// Returns whether [`accept_loss`] was called and no start has acted on it yet.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn is_loss_accepted(disk: &dyn Disk, snap_dir: &Path) -> Result<bool, Error> {
    exists(disk, &snap_dir.join(ACCEPT_LOSS_FILE))
}

/// Returns the zxid that recovery must reach according to the files `watermarks`, `committedZxid` and `damaged`, if
/// they record one. Unlike [`durable_zxids`], it may not be the zxid of any transaction, so it cannot reveal a gap.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn min_last_zxid(disk: &dyn Disk, snap_dir: &Path) -> Result<Option<Zxid>, Error> {
    let required = required_zxid(disk, snap_dir)?;
    Ok(durable_zxids(disk, snap_dir)?.pop().max((required > Zxid::ZERO).then_some(required)))
}

/// Durably removes the watermarks, the `committedZxid` file and the damage markers from `snap_dir`. Call this before
/// the history is shortened or replaced on purpose, or the next start reports a loss. The directory must not be in use.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn forget_history(disk: &dyn Disk, snap_dir: &Path) -> Result<(), Error> {
    remove_durably(disk, snap_dir, WATERMARKS_FILE)?;
    commit_marker::remove(disk, snap_dir)?;
    clear(disk, snap_dir)
}

/// Durably writes the `damaged` file, which marks the logs and snapshots as damaged until recovery reaches `required`.
/// If the file already exists and requires a higher zxid, that zxid is kept.
pub(super) fn record(disk: &dyn Disk, snap_dir: &Path, required: Zxid, reason: &str) -> Result<(), Error> {
    let text = format!("{:x}\n{reason}", required.max(required_zxid(disk, snap_dir)?).0);
    disk::write_text_atomically(disk, &snap_dir.join(DAMAGED_FILE), &text)
}

/// Returns the zxid that recovery must reach because of earlier damage, or zero if there was none.
pub(super) fn required_zxid(disk: &dyn Disk, snap_dir: &Path) -> Result<Zxid, Error> {
    Ok(read(disk, snap_dir)?.map_or(Zxid::ZERO, |record| record.required))
}

/// Durably removes the `damaged` and `acceptLoss` marker files, if they exist.
pub(super) fn clear(disk: &dyn Disk, snap_dir: &Path) -> Result<(), Error> {
    remove_durably(disk, snap_dir, DAMAGED_FILE)?;
    remove_durably(disk, snap_dir, ACCEPT_LOSS_FILE)
}

pub(super) fn is_damaged(disk: &dyn Disk, snap_dir: &Path) -> Result<bool, Error> {
    exists(disk, &snap_dir.join(DAMAGED_FILE))
}

/// Returns the reason stored in the `damaged` file. Without that file, returns a text that blames `currentEpoch`.
pub(super) fn reason(disk: &dyn Disk, snap_dir: &Path) -> Result<String, Error> {
    let unknown = || "currentEpoch is -1: it has not finished syncing with a leader since an earlier loss".to_owned();
    Ok(read(disk, snap_dir)?.map_or_else(unknown, |record| record.reason))
}

fn read(disk: &dyn Disk, snap_dir: &Path) -> Result<Option<StorageDamageMarker>, Error> {
    let (path, mut bytes) = (snap_dir.join(DAMAGED_FILE), Vec::new());
    match disk.read_from(&path, 0).and_then(|file| file.take(MAX_RECORD_BYTES).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(Error::io("read", &path))?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let (required, reason) = text.split_once('\n').unwrap_or(("", "the file `damaged` is itself damaged"));
    let required = Zxid(i64::from_str_radix(required, 16).unwrap_or(i64::MAX));
    Ok(Some(StorageDamageMarker { required, reason: reason.to_owned() }))
}

/// Returns whether there is any log, or any snapshot other than that of the empty tree.
pub(super) fn has_transactions(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> Result<bool, Error> {
    let has_snapshot = snapshot_files(disk, snap_dir)?.iter().any(|file| file.zxid != Zxid::ZERO);
    Ok(has_snapshot || !log_files(disk, log_dir)?.is_empty())
}

/// If the files are marked as damaged, moves all logs and snapshots aside and removes the mark. The snapshot at `zxid`
/// is about to replace them, but they may hold the only copy of some transactions.
pub(super) fn keep_damaged_files(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path, zxid: Zxid) -> Result<(), Error> {
    if !is_damaged(disk, snap_dir)? {
        return Ok(());
    }
    if has_transactions(disk, snap_dir, log_dir)? {
        let name = format!("{DAMAGED_FILE}.{:x}", zxid.0);
        let snapshots: Vec<_> = snapshot_files(disk, snap_dir)?.into_iter().map(|file| file.path).collect();
        let logs: Vec<_> = log_files(disk, log_dir)?.into_iter().map(|(_, path)| path).collect();
        let mut directories = Vec::from_iter(move_aside(disk, snap_dir, &name, &snapshots)?);
        directories.extend(move_aside(disk, log_dir, &name, &logs)?);
        directories.dedup_by(|left, right| disk.is_same_dir(left, right));
        for directory in directories {
            tracing::warn!(
                directory = %directory.display(),
                "moved damaged or unreliable data aside; it may hold the only copy of some transactions, and stays \
                 until deleted"
            );
        }
    }
    remove_durably(disk, snap_dir, DAMAGED_FILE)
}
