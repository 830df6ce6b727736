//! `menagerie log truncate`: removes everything after a given transaction from a data directory.
//!
//! All checks run, and the plan is printed, before any file changes. An interrupted run can be repeated. The changes
//! are also ordered so that a server can start after an interruption, if the log has no gap or damage after the zxid.

use std::io::Write;
use std::path::{Path, PathBuf};

use menagerie_core::storage::disk::{WritableFile, exists};
use menagerie_core::storage::snapshot::SnapshotReader;
use menagerie_core::storage::{
    DirLock, Disk, Error, LogIterator, LogReader, RealDisk, SnapshotFile, WATERMARKS_FILE, base_snapshot,
    check_file_locations, check_no_pending_snapshot, commit_marker, forget_history, lock, log_files, logs_to_truncate,
    min_last_zxid, snapshot_files, zxids_required_for_replay,
};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::DIGEST_VERSION;

use super::chunks::ZeroSkippingChunkReader;
use super::options::LogTruncateOptions;
use super::{OfflineToolContext, OfflineToolError, OfflineToolResult, open_files, source};
use crate::owner::{self, DirectoryUserAndGroup};

const ZEROS: [u8; 4096] = [0; 4096];
const SAME_SERVER_HINT: &str = "DIR and --snapshots must be the dataLogDir and the dataDir of the same server";

/// The file changes that a truncation requires.
struct TxnLogTruncatePlan {
    /// The files `watermarks` and `committedZxid`, if they exist. They record how far the log must reach, and are
    /// removed only if the plan also changes a log or a snapshot.
    watermarks: Vec<PathBuf>,
    /// Snapshots to remove because they reflect later transactions, newest first.
    snapshots: Vec<PathBuf>,
    /// Logs to remove because they contain only later or repeated transactions, newest first.
    logs: Vec<PathBuf>,
    /// The log to truncate, if any, as `(path, new length, current length)`.
    cut: Option<(PathBuf, u64, u64)>,
}

/// Plans the truncation, prints the plan and, unless `--dry-run` is set, executes it.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &LogTruncateOptions) -> OfflineToolResult {
    let log_dir = source::data_directory(tool.disk.as_ref(), &options.dir)?;
    let snap_dir = match &options.snapshots {
        Some(dir) => source::data_directory(tool.disk.as_ref(), dir)?,
        None => log_dir.clone(),
    };
    check_file_locations(&RealDisk, &snap_dir, &log_dir).map_err(|error| match error {
        Error::Misplaced { .. } => OfflineToolError::Refused(format!("{error}\n  hint: {SAME_SERVER_HINT}")),
        _ => OfflineToolError::from(error),
    })?;
    // The locks are held until the end, so that no Menagerie server can start meanwhile.
    let _locks = lock_directories(&log_dir, &snap_dir)?;
    check_no_pending_snapshot(&RealDisk, &snap_dir)?;
    if !RealDisk.is_same_dir(&snap_dir, &log_dir) {
        check_same_history(tool, &log_dir, &snap_dir, options.limits.max_buffer)?;
    }
    let plan = plan(tool, options, &log_dir, &snap_dir)?;
    tool.progress.finish_and_clear();
    if plan.snapshots.is_empty() && plan.logs.is_empty() && plan.cut.is_none() {
        check_no_later_loss(&snap_dir, options.to)?;
        writeln!(tool.out, "nothing to truncate after {} in {}", options.to, log_dir.display())?;
        return Ok(true);
    }
    let backup = match (&options.backup, options.no_backup) {
        (_, true) => None,
        (Some(dir), false) => Some(dir.clone()),
        (None, false) => Some(default_backup(&log_dir, options.to)?),
    };
    if let Some(dir) = &backup
        && exists(&RealDisk, dir)?
    {
        return Err(OfflineToolError::Refused(format!(
            "{} already exists; choose another directory with --backup",
            dir.display()
        )));
    }
    print_plan(tool.out, &plan, backup.as_deref(), options.dry_run)?;
    if !options.dry_run {
        tool.out.flush()?;
        // The backup files are the only new files, so switch to the data directory's owner only if there is a backup
        // and that user also owns its location.
        let backup_owner = backup.as_deref().and_then(DirectoryUserAndGroup::of).map(|owner| owner.uid);
        owner::switch_to(DirectoryUserAndGroup::of(&log_dir).filter(|owner| Some(owner.uid) == backup_owner))?;
        execute(&plan, &snap_dir, backup.as_deref()).inspect_err(|_| {
            note!("note: the truncation is incomplete; repeat it, with a new --backup, before you start the server");
        })?;
        writeln!(tool.out, "the last transaction is now {}", options.to)?;
    }
    Ok(true)
}

/// Fails if the server had logged transactions after `to`. The files no longer have them, so it would report a loss.
fn check_no_later_loss(snap_dir: &Path, to: Zxid) -> Result<(), OfflineToolError> {
    let Some(end) = min_last_zxid(&RealDisk, snap_dir)?.filter(|end| *end > to) else { return Ok(()) };
    Err(OfflineToolError::Refused(format!(
        "the files already end at {to}, but the server had logged transactions up to {end}\n  hint: start the server, \
         so that it records the loss. If no other member can repair it, run `menagerie accept-loss`"
    )))
}

fn lock_directories(log_dir: &Path, snap_dir: &Path) -> Result<Vec<DirLock>, OfflineToolError> {
    let mut dirs = vec![log_dir];
    if !RealDisk.is_same_dir(snap_dir, log_dir) {
        dirs.push(snap_dir);
    }
    let mut locks = Vec::new();
    for dir in dirs {
        if let Some((pid, name)) = open_files::process_using(dir) {
            return Err(OfflineToolError::Refused(format!(
                "process {pid} ({name}) has a file in {} open; stop the server first",
                dir.display()
            )));
        }
        locks.push(lock(&RealDisk, dir)?);
    }
    Ok(locks)
}

/// Fails if the tree digests show that the snapshots in `snap_dir` do not belong to the log in `log_dir`.
///
/// One snapshot whose digest matches the log is enough to pass. The others may hold a tree that has diverged, and
/// removing them may be the purpose of the truncation.
fn check_same_history(
    tool: &OfflineToolContext<'_>,
    log_dir: &Path,
    snap_dir: &Path,
    max_buffer: usize,
) -> Result<(), OfflineToolError> {
    let mut has_mismatch = false;
    for file in snapshot_files(tool.disk.as_ref(), snap_dir)?.iter().rev() {
        tool.start_progress(&file.path);
        match digest_matches_log(tool, file, log_dir, max_buffer) {
            Ok(Some(true)) => return Ok(()),
            Ok(Some(false)) => has_mismatch = true,
            // `plan` reports an unreadable file if the truncation needs it.
            Ok(None) | Err(_) => {}
        }
    }
    if has_mismatch {
        return Err(OfflineToolError::Refused(format!(
            "the snapshots in {} and the log in {} have different tree digests\n  hint: {SAME_SERVER_HINT}",
            snap_dir.display(),
            log_dir.display()
        )));
    }
    Ok(())
}

/// Returns whether the snapshot and the log record the same tree digest for the snapshot's last transaction, or `None`
/// if either records none, or if the digest in the log is unreliable.
fn digest_matches_log(
    tool: &OfflineToolContext<'_>,
    file: &SnapshotFile,
    log_dir: &Path,
    max_buffer: usize,
) -> Result<Option<bool>, Error> {
    let mut reader = SnapshotReader::open(tool.disk.as_ref(), file, max_buffer)?;
    // The digest is at the end of the file.
    while reader.next_item()?.is_some() {}
    let Some(recorded) = reader.digest() else { return Ok(None) };
    let mut log = LogIterator::from_zxid(&tool.disk, log_dir, recorded.zxid, max_buffer)?;
    let Some(entry) = log.next_entry()?.filter(|entry| entry.zxid == recorded.zxid) else { return Ok(None) };
    let record = entry.decode()?;
    let logged = record.digest.filter(|logged| logged.version == DIGEST_VERSION && !record.txn.has_unreliable_digest());
    Ok(logged.map(|logged| logged.tree_digest == recorded.digest as i64))
}

fn plan(
    tool: &OfflineToolContext<'_>,
    options: &LogTruncateOptions,
    log_dir: &Path,
    snap_dir: &Path,
) -> Result<TxnLogTruncatePlan, OfflineToolError> {
    let (to, max_buffer) = (options.to, options.limits.max_buffer);
    if snapshot_files(tool.disk.as_ref(), snap_dir)?.is_empty() {
        return Err(OfflineToolError::Refused(format!(
            "{} contains no snapshot; if dataDir differs from dataLogDir, pass the dataDir as --snapshots",
            snap_dir.display()
        )));
    }
    let are_logs_lost = options.snapshots.is_some() && tool.disk.is_same_dir(snap_dir, log_dir);
    if !are_logs_lost && log_files(tool.disk.as_ref(), log_dir)?.is_empty() {
        return Err(OfflineToolError::Refused(format!(
            "{} contains no log; if dataDir differs from dataLogDir, pass the dataLogDir as DIR and the dataDir as \
             --snapshots. If the logs are lost, pass the dataDir as both",
            log_dir.display()
        )));
    }
    let base = base_snapshot(tool.disk.as_ref(), snap_dir, to, max_buffer, |path| tool.start_progress(path))?;
    if let Some(path) = base.oversized {
        return Err(OfflineToolError::Refused(format!(
            "cannot check {} for later transactions, because a length in it exceeds --max-buffer; pass the servers' \
             jute.maxbuffer, or move the file away if it is corrupt",
            path.display()
        )));
    }
    let (base, snapshots) = (base.zxid, base.later);
    let (last, logs) = logs_to_truncate(&tool.disk, log_dir, to, max_buffer)?;
    check_replay(tool, log_dir, snap_dir, base, to, max_buffer)?;
    let (mut cut, mut is_found) = (None, base == to);
    if let Some(path) = &last {
        tool.start_progress(path);
        let (end, found) = truncation_offset(tool, path, to, base == to, max_buffer)?;
        is_found |= found;
        let length = tool.disk.len(path).map_err(|source| Error::Io { action: "read", path: path.clone(), source })?;
        cut = has_data_after(tool, path, end)?.then(|| (path.clone(), end, length));
    }
    if !is_found {
        return Err(OfflineToolError::Refused(format!(
            "{} contains no transaction {to}; list its transactions with `menagerie log dump {0}`",
            log_dir.display()
        )));
    }
    let mut watermarks = Vec::new();
    for path in [WATERMARKS_FILE, commit_marker::FILE_NAME].map(|name| snap_dir.join(name)) {
        if exists(tool.disk.as_ref(), &path)? {
            watermarks.push(path);
        }
    }
    Ok(TxnLogTruncatePlan { watermarks, snapshots, logs, cut })
}

/// Checks that the log from the snapshot at `base` up to `to` can be decoded and has no gaps.
fn check_replay(
    tool: &OfflineToolContext<'_>,
    dir: &Path,
    snap_dir: &Path,
    base: Zxid,
    to: Zxid,
    max_buffer: usize,
) -> Result<(), OfflineToolError> {
    if base >= to {
        return Ok(());
    }
    let required = zxids_required_for_replay(tool.disk.as_ref(), snap_dir, base, to)?;
    let mut log = LogIterator::from_zxid(&tool.disk, dir, base.next(), max_buffer)?.expecting(required);
    while let Some(entry) = log.next_entry()? {
        entry.decode()?;
        if entry.zxid >= to {
            break;
        }
    }
    match log.gaps().first() {
        Some(gap) => Err(OfflineToolError::Refused(format!(
            "the log in {} has a gap between {} and {}, which no snapshot at or before {to} covers",
            dir.display(),
            gap.after,
            gap.before
        ))),
        None => Ok(()),
    }
}

/// Returns the end offset of the last record at or before `to`, and whether that record is `to` itself. Damage after
/// `to` is ignored. If a snapshot at `to` exists (`is_snapshot`), earlier damage is tolerated too, and the log is cut
/// there.
fn truncation_offset(
    tool: &OfflineToolContext<'_>,
    path: &Path,
    to: Zxid,
    is_snapshot: bool,
    max_buffer: usize,
) -> Result<(u64, bool), Error> {
    let mut reader = LogReader::open(&tool.disk, path, max_buffer)?;
    let file_bytes = tool.disk.len(path).map_err(io("read", path))? as usize;
    match reader.find_end_offset(to) {
        // The record may be intact. Only a length that exceeds the size of the file proves damage.
        Err(error) if error.exceeds_limit() && is_snapshot && max_buffer < file_bytes => {
            truncation_offset(tool, path, to, is_snapshot, file_bytes)
        }
        Err(error) if error.is_corruption() && is_snapshot => {
            note!("warning: {error}\n  the truncation starts there, so only the snapshot keeps the changes up to {to}");
            Ok((reader.offset(), false))
        }
        end => end,
    }
}

/// Returns whether the file has any non-zero bytes at or after offset `end`.
fn has_data_after(tool: &OfflineToolContext<'_>, path: &Path, end: u64) -> Result<bool, Error> {
    let next = ZeroSkippingChunkReader::open_at(tool.disk.as_ref(), path, end)
        .and_then(|mut chunks| Ok(chunks.next()?.is_some()));
    next.map_err(io("read", path))
}

fn default_backup(log_dir: &Path, to: Zxid) -> Result<PathBuf, OfflineToolError> {
    // Use the absolute path, because `.` has no file name to derive the backup's name from.
    let absolute = std::path::absolute(log_dir).map_err(io("find", log_dir))?;
    let Some(name) = absolute.file_name() else {
        return Err(OfflineToolError::Usage(format!(
            "cannot place a backup next to {}; choose a directory with --backup",
            log_dir.display()
        )));
    };
    let mut name = name.to_owned();
    name.push(format!(".after-{to}"));
    // Prefer the path as given, which is shorter, if it has a file name.
    Ok(if log_dir.file_name().is_some() { log_dir.with_file_name(name) } else { absolute.with_file_name(name) })
}

fn print_plan(
    out: &mut dyn Write,
    plan: &TxnLogTruncatePlan,
    backup: Option<&Path>,
    is_dry_run: bool,
) -> std::io::Result<()> {
    let will = if is_dry_run { "would" } else { "will" };
    let action = match backup {
        Some(dir) => format!("move to {}", dir.display()),
        None => "delete".to_owned(),
    };
    for path in plan.watermarks.iter().chain(&plan.snapshots).chain(&plan.logs) {
        writeln!(out, "{will} {action}: {}", source::name(path))?;
    }
    if let Some((path, end, length)) = &plan.cut {
        let copied = backup.map_or_default(|dir| format!(", after copying it to {}", dir.display()));
        writeln!(out, "{will} truncate {} from {length} to {end} bytes{copied}", source::name(path))?;
    }
    Ok(())
}

/// Executes the plan. Removes snapshots first, because a server can rebuild the same tree from unbroken logs. Then
/// removes logs newest first, so that no new gap appears.
fn execute(plan: &TxnLogTruncatePlan, snap_dir: &Path, backup: Option<&Path>) -> Result<(), Error> {
    if let Some(backup) = backup {
        RealDisk.create_dir_all(backup).map_err(io("create", backup))?;
        for path in plan.watermarks.iter().chain(plan.cut.iter().map(|(path, ..)| path)) {
            copy(path, &backup.join(source::name(path)))?;
        }
    }
    // This must precede the first removal, or a server would report lost transactions after an interrupted run.
    forget_history(&RealDisk, snap_dir)?;
    for path in plan.snapshots.iter().chain(&plan.logs) {
        match backup {
            Some(backup) => move_file(path, &backup.join(source::name(path)))?,
            None => RealDisk.remove(path).map_err(io("remove", path))?,
        }
        sync_parent(path)?;
    }
    if let Some((path, end, _)) = &plan.cut {
        RealDisk.truncate(path, *end).map_err(io("truncate", path))?;
    }
    Ok(())
}

/// Renames a file or, across file systems, copies it and removes the original. The new name is durable on return, so a
/// crash cannot lose the file once the caller has fsynced the old directory.
fn move_file(from: &Path, to: &Path) -> Result<(), Error> {
    match RealDisk.rename(from, to) {
        Err(error) if error.kind() == std::io::ErrorKind::CrossesDevices => {
            copy(from, to)?;
            RealDisk.remove(from).map_err(io("remove", from))
        }
        renamed => renamed.map_err(io("move", from)).and_then(|()| sync_parent(to)),
    }
}

/// Copies a file. Chunks of zeros at its end are not written; the copy is extended to the original length instead.
fn copy(from: &Path, to: &Path) -> Result<(), Error> {
    let length = RealDisk.len(from).map_err(io("read", from))?;
    let mut chunks = ZeroSkippingChunkReader::open_at(&RealDisk, from, 0).map_err(io("open", from))?;
    let mut output: Box<dyn WritableFile> = RealDisk.create(to).map_err(io("create", to))?;
    let mut written = 0;
    while let Some((offset, chunk)) = chunks.next().map_err(io("read", from))? {
        while written < offset {
            let zeros = &ZEROS[..ZEROS.len().min((offset - written) as usize)];
            output.write_all(zeros).map_err(io("write", to))?;
            written += zeros.len() as u64;
        }
        output.write_all(chunk).map_err(io("write", to))?;
        written += chunk.len() as u64;
    }
    output.set_len(length).map_err(io("grow", to))?;
    output.sync_data().map_err(io("sync", to))?;
    sync_parent(to)
}

fn sync_parent(path: &Path) -> Result<(), Error> {
    let dir = source::parent_dir(path);
    RealDisk.sync_dir(dir).map_err(io("sync", dir))
}

fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    move |source| Error::Io { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::sync::Arc;

    use menagerie_core::state::tree::DataTree;
    use menagerie_core::storage::MemDisk;
    use menagerie_core::wire::txn::Txn;

    use super::*;
    use crate::offline::fuzzy_fixture::{self, DIR};
    use crate::offline::txn_fixture::{apply, write_log, write_snapshot};
    use crate::text::parse_args;

    /// Writes a log of failed transactions, from `first` to 6.
    fn write_log_from(disk: &MemDisk, first: i64) {
        write_log(Arc::new(disk.clone()), Path::new(DIR), (first..=6).map(|zxid| (zxid, Txn::Error { err: -101 })));
    }

    /// Plans the truncation of the fixture's directory to `to`, with a size limit of 1 MiB.
    fn plan_to(disk: &MemDisk, to: i64) -> Result<TxnLogTruncatePlan, OfflineToolError> {
        let options: LogTruncateOptions = parse_args(&[DIR, "--to", &format!("{to:#x}"), "--max-buffer", "1048576"]);
        plan(&fuzzy_fixture::tool(disk, &mut Vec::new()), &options, &options.dir, &options.dir)
    }

    /// Regression test: a snapshot that began after transaction 5 and also reflects transaction 6 was used as the state
    /// at 5.
    #[test]
    fn fuzzy_snapshot_is_not_a_base_for_an_earlier_zxid() {
        let disk = fuzzy_fixture::disk();
        let base = |to| base_snapshot(&disk, Path::new(DIR), Zxid(to), 1 << 20, |_| {}).ok().map(|base| base.zxid);
        assert_eq!((base(4), base(5), base(6)), (None, None, Some(Zxid(5))));
    }

    /// Regression test: a fuzzy `snapshot.5` that also reflects transaction 6 was rejected as a base but left in place.
    /// The next start loaded it, which brought back the effects of transaction 6.
    #[test]
    fn fuzzy_snapshot_is_removed_with_later_transactions() {
        let (disk, dir) = (fuzzy_fixture::disk(), Path::new(DIR));
        let fuzzy_snapshot = dir.join("snapshot.5");
        write_snapshot(&disk, dir, &DataTree::new());
        write_log_from(&disk, 1);
        for (to, removed, is_cut) in
            [(4, vec![&fuzzy_snapshot], true), (5, vec![&fuzzy_snapshot], true), (6, vec![], false)]
        {
            let plan = plan_to(&disk, to).unwrap();
            assert_eq!((plan.snapshots.iter().collect(), plan.cut.is_some()), (removed, is_cut), "{to}");
        }
        disk.remove(&dir.join("log.1")).unwrap();
        write_log_from(&disk, 3);
        let refused = plan_to(&disk, 5).err().map_or_default(|failure| failure.to_string());
        assert!(refused.contains("has a gap between 0x0 and 0x3"), "{refused}");

        // Regression test: a snapshot above `--max-buffer` was ignored like a corrupt one, but a server could load it.
        let (mut large, data) = (DataTree::new(), Some(vec![0; 2 << 20].into()));
        apply(&mut large, Zxid(4), &Txn::SetData { path: "/".into(), data, version: 1 });
        write_snapshot(&disk, dir, &large);
        let refused = plan_to(&disk, 5).err().map_or_default(|failure| failure.to_string());
        assert!(refused.contains("snapshot.4") && refused.contains("--max-buffer"), "{refused}");
    }

    /// Regression test: a zxid in a later epoch was accepted although only a corrupt snapshot had the end of the
    /// earlier epoch. The server then refused to start.
    #[test]
    fn gap_that_only_a_corrupt_snapshot_covers_is_refused() {
        let (disk, dir, mut tree) = (MemDisk::new(), Path::new(DIR), DataTree::new());
        disk.create_dir_all(dir).unwrap();
        write_snapshot(&disk, dir, &tree);
        let (before, after) = (Zxid::new(1, 1).0, Zxid::new(2, 1).0);
        write_log(Arc::new(disk.clone()), dir, [before, after, after + 1].map(|zxid| (zxid, Txn::Error { err: -101 })));
        apply(&mut tree, Zxid::new(1, 9), &Txn::Error { err: -101 });
        let path = write_snapshot(&disk, dir, &tree);
        let mut bytes = disk.contents(&path).unwrap();
        disk.insert_file(&path, &bytes[..200]);
        assert!(plan_to(&disk, after).is_ok(), "an incomplete snapshot is no evidence of a loss");
        bytes[100] ^= 1;
        disk.insert_file(&path, &bytes);
        assert!(plan_to(&disk, before).is_ok());
        let refused = plan_to(&disk, after).err().map_or_default(|failure| failure.to_string());
        assert!(refused.contains("has a gap between 0x100000001 and 0x200000001"), "{refused}");
    }

    /// Regression test: after a failed stat, the watermark file was left out of the backup but still removed.
    #[test]
    fn plan_fails_if_stat_of_the_watermarks_fails() {
        let disk = fuzzy_fixture::disk();
        write_log_from(&disk, 6);
        plan_to(&disk, 6).unwrap();
        disk.fail_stat(&Path::new(DIR).join(WATERMARKS_FILE));
        assert!(plan_to(&disk, 6).is_err());
    }

    /// Regression test: truncating `.` created a hidden backup directory inside the data directory.
    #[test]
    fn default_backup_is_a_sibling_of_the_directory() {
        let to = Zxid(0x2a);
        assert_eq!(default_backup(Path::new("a/version-2"), to).unwrap(), Path::new("a/version-2.after-0x2a"));
        let here = std::env::current_dir().unwrap();
        let mut beside = here.clone().into_os_string();
        beside.push(".after-0x2a");
        assert_eq!(default_backup(Path::new("."), to).unwrap(), Path::new(&beside));
        assert!(default_backup(Path::new(".."), to).is_err());
    }
}
