//! `menagerie log verify`: checks every record of every log file, and looks for missing transactions.

use std::io::Write;
use std::path::{Path, PathBuf};

use menagerie_core::storage::snapshot;
use menagerie_core::storage::{
    self, Disk, Error, LogFileEndState, LogFileTxn, LogReader, RepeatedTxnDetector, SnapshotFile,
};
use menagerie_core::wire::Zxid;
use serde_json::json;

use super::error::MAX_BUFFER_HINT;
use super::options::LogVerifyOptions;
use super::{OfflineToolContext, OfflineToolError, OfflineToolResult, render, source};

/// The verification results for one log file.
#[derive(Debug, Default)]
struct TxnLogFileVerifyReport {
    txns: u64,
    first: Option<Zxid>,
    last: Option<Zxid>,
    /// The offset at which the last valid record ends.
    used: u64,
    torn: Option<(u64, &'static str)>,
    /// Whether the server has recorded a durable zxid beyond the verified files, which may be that of the torn record.
    may_be_acknowledged: bool,
    is_empty: bool,
    /// Whether the length of a record exceeds `--max-buffer`.
    exceeds_limit: bool,
    problems: Vec<TxnLogDefect>,
    /// Gaps that a snapshot covers, so that they do not affect recovery.
    notes: Vec<TxnLogDefect>,
}

/// State carried from record to record across the log files of one directory.
#[derive(Debug, Default)]
struct TxnLogVerifyState {
    /// The previous transaction. `None` at the start, and after a damaged record.
    last: Option<Zxid>,
    /// The zxid of the newest intact snapshot. Recovery replays the log from here.
    snapshot: Option<Zxid>,
    /// The highest zxid seen so far, in the newest snapshot's name or in a log record.
    reached: Zxid,
    /// The zxids that the log must contain: the watermarks, and the zxids of corrupt snapshots newer than `snapshot`.
    durable: Vec<Zxid>,
    /// The zxid that the log must reach for a server to start without reporting a loss.
    required_end: Option<Zxid>,
    /// Whether the next transaction is the first of the whole directory.
    is_at_start: bool,
}

impl TxnLogVerifyState {
    /// Creates the initial state from the snapshot directory: `--snapshots` if given, and otherwise the directory of
    /// `log`.
    fn read(tool: &OfflineToolContext<'_>, options: &LogVerifyOptions, log: &Path) -> Result<Self, OfflineToolError> {
        let disk = tool.disk.as_ref();
        let directory = match &options.snapshots {
            Some(directory) => source::data_directory(disk, directory)?,
            None => source::parent_dir(log).to_owned(),
        };
        // Read the durable zxids before the log. A running server raises them only after it has written the log, so
        // they cannot be ahead of an intact log that is read later.
        let mut durable = storage::durable_zxids(disk, &directory)?;
        let required_end = storage::min_last_zxid(disk, &directory)?;
        let files = storage::snapshot_files(disk, &directory)?;
        let (snapshot, skipped) = newest_intact_snapshot(tool, files, options.limits.max_buffer)?;
        let required_end = required_end.max(skipped.iter().copied().max());
        durable.extend(skipped);
        Ok(Self { snapshot, reached: snapshot.unwrap_or_default(), durable, required_end, ..Self::default() })
    }

    /// Returns whether transactions are missing between `before` and the later `next`. A jump to the start of a new
    /// epoch counts as a gap only if a durable zxid lies between the two.
    fn has_gap(&self, before: Zxid, next: Zxid) -> bool {
        let starts_epoch = next.epoch() > before.epoch() && next.counter() <= 1;
        next != before.next() && (!starts_epoch || self.durable.iter().any(|zxid| before < *zxid && *zxid < next))
    }

    /// Returns whether a gap directly before `next` affects recovery, because no snapshot covers it.
    fn is_needed_before(&self, next: Zxid) -> bool {
        self.snapshot.is_none_or(|snapshot| snapshot < next && self.has_gap(snapshot, next))
    }
}

/// A damaged record or a gap in a log.
#[derive(Debug)]
struct TxnLogDefect {
    /// Byte offset in the file.
    offset: u64,
    description: String,
    /// The last valid transaction before the problem, which may be in an earlier file.
    after: Option<Zxid>,
}

/// Verifies the logs and prints the results. Returns `true` if nothing is damaged or missing.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &LogVerifyOptions) -> OfflineToolResult {
    for argument in options.files.iter().chain(&options.snapshots) {
        source::refuse_pending_snapshot(tool.disk.as_ref(), argument)?;
    }
    let files = source::logs(tool.disk.as_ref(), &options.files)?;
    let mut whole_directories = Vec::new();
    for argument in &options.files {
        whole_directories.extend(source::directory(tool.disk.as_ref(), argument)?);
    }
    let mut is_intact = true;
    // Check continuity only within a directory: another directory may belong to another member.
    for files in files.chunk_by(|a, b| a.parent() == b.parent()) {
        let is_whole = whole_directories.iter().any(|directory| files[0].parent() == Some(directory));
        is_intact &= verify_directory(tool, options, files, is_whole)?;
    }
    Ok(is_intact)
}

/// Verifies `files`, which are in one directory. If they are all of its logs, also checks that the log starts early
/// enough and has not lost its end.
fn verify_directory(
    tool: &mut OfflineToolContext<'_>,
    options: &LogVerifyOptions,
    files: &[PathBuf],
    is_whole: bool,
) -> OfflineToolResult {
    let mut history = TxnLogVerifyState::read(tool, options, &files[0])?;
    history.is_at_start = is_whole;
    let mut files = files.to_vec();
    if is_whole {
        // A running server may have logged the durable zxids in a file that it created after the first listing.
        let listed = storage::log_files(tool.disk.as_ref(), source::parent_dir(&files[0]))?;
        let added: Vec<_> = listed.into_iter().map(|(_, path)| path).filter(|path| !files.contains(path)).collect();
        files.extend(added);
    }
    let mut is_intact = true;
    for (index, path) in files.iter().enumerate() {
        let is_last = index + 1 == files.len();
        let previous = index.checked_sub(1).map(|index| files[index].as_path());
        tool.start_progress(path);
        let mut findings = verify_file(tool, path, previous, options.limits.max_buffer, &mut history)?;
        if findings.is_empty && !is_last {
            findings.add_problem(0, "the file is empty, but is not the last log file", history.last.take());
        }
        if let Some((offset, reason)) = findings.torn.filter(|_| is_whole)
            && let Some(next) = files.get(index + 1).and_then(|path| source::first_zxid(path)).map(|it| Zxid(it as i64))
            && history.last.is_some_and(|last| last < next && history.has_gap(last, next))
            && history.is_needed_before(next)
        {
            // Taking `history.last` keeps the next file from being reported for the same gap.
            findings.add_problem(offset, format!("{reason}, and the next file starts at {next}"), history.last.take());
            findings.torn = None;
        }
        if let Some(end) = history.required_end.filter(|end| is_whole && is_last && *end > history.reached) {
            let description = format!("the log ends here, but the server had logged transactions up to {end}");
            findings.add_problem(findings.used, description, history.last);
            // The incomplete record may have been acknowledged, so it is not reported as a harmless torn write.
            findings.torn = None;
        }
        findings.may_be_acknowledged = !is_whole && history.required_end > Some(history.reached);
        is_intact &= findings.problems.is_empty();
        let length = tool.disk.len(path).map_err(|source| Error::Io { action: "read", path: path.clone(), source })?;
        tool.progress.finish_and_clear();
        print(tool.out, &source::name(path), length, &findings, options.json)?;
        if findings.exceeds_limit {
            tool.out.flush()?;
            note!("  {MAX_BUFFER_HINT}");
        }
    }
    if is_whole && history.snapshot.is_none() && history.required_end.is_none() {
        // Flush first, so that the note appears after the results.
        tool.out.flush()?;
        note!(
            "note: the end of the log in {} was not checked, because no snapshot or watermarks were found; pass the \
             server's dataDir as --snapshots",
            source::parent_dir(&files[0]).display()
        );
    }
    Ok(is_intact)
}

/// Returns the zxid of the newest intact snapshot among `files`, which are in ascending order. Also returns the zxids
/// that the log must contain because newer snapshots are corrupt.
pub(super) fn newest_intact_snapshot(
    tool: &OfflineToolContext<'_>,
    files: Vec<SnapshotFile>,
    max_length: usize,
) -> Result<(Option<Zxid>, Vec<Zxid>), Error> {
    let (disk, mut required) = (tool.disk.as_ref(), Vec::new());
    for file in files.into_iter().rev() {
        if !snapshot::appears_complete(disk, &file)? {
            continue;
        }
        let error = match verify_snapshot(disk, &file, max_length) {
            Ok(()) => return Ok((Some(file.zxid), required)),
            Err(error @ Error::Corrupt { .. }) => error,
            // As in recovery, an I/O error is not a reason to skip the snapshot.
            Err(error) => return Err(error),
        };
        required.extend(storage::skipped_snapshot_zxids(disk, [file.clone()])?);
        // A compressed file may be intact and need a larger limit. A server with this limit skips it too.
        let note = if error.exceeds_limit() && file.compression.is_some() {
            format!("skipping a snapshot that cannot be verified: {error}\n  {MAX_BUFFER_HINT}")
        } else {
            format!("skipping a corrupt snapshot: {error}")
        };
        if tool.skipped_snapshots.borrow_mut().insert(file.path) {
            note!("note: {note}");
        }
    }
    Ok((None, required))
}

/// Verifies a snapshot's checksums, structure and name. Reads the whole file.
fn verify_snapshot(disk: &dyn Disk, file: &SnapshotFile, max_length: usize) -> Result<(), Error> {
    match snapshot::verify(disk, file, max_length) {
        // The server may allow larger records. Only a length that exceeds the size of the file proves damage.
        Err(error) if error.exceeds_limit() && file.compression.is_none() => {
            let path = file.path.clone();
            let file_bytes = disk.len(&path).map_err(|source| Error::Io { action: "read", path, source })? as usize;
            if max_length < file_bytes { verify_snapshot(disk, file, file_bytes) } else { Err(error) }
        }
        verified => verified.map(drop),
    }
}

/// Verifies one log file. `history` carries the state from the preceding files.
fn verify_file(
    tool: &OfflineToolContext<'_>,
    path: &Path,
    previous: Option<&Path>,
    max_entry: usize,
    history: &mut TxnLogVerifyState,
) -> Result<TxnLogFileVerifyReport, OfflineToolError> {
    let mut findings = TxnLogFileVerifyReport::default();
    let mut reader = match LogReader::open(&tool.disk, path, max_entry) {
        Ok(reader) => reader,
        Err(Error::Corrupt { offset, reason: description, .. }) => {
            history.is_at_start = false;
            // Taking `history.last` keeps the next file from being reported for this file's transactions.
            findings.add_problem(offset, description, history.last.take());
            return Ok(findings);
        }
        Err(error) => return Err(error.into()),
    };
    let mut repeats = RepeatedTxnDetector::new(&tool.disk, max_entry);
    loop {
        let next = reader.next_entry();
        findings.exceeds_limit |= next.as_ref().is_err_and(Error::exceeds_limit);
        match next {
            Ok(None) => break,
            Ok(Some(entry)) => match previous.zip(history.last) {
                Some((previous, last)) if repeats.is_repeat(&entry, previous, last)? => {}
                _ => findings.check_entry(&entry, history),
            },
            Err(Error::Corrupt { offset, reason: description, .. }) => {
                history.is_at_start = false;
                findings.add_problem(offset, description, history.last.take());
                // `history.last` is now `None`, so the transactions lost to this damage are not also reported as a gap.
                if reader.skip_corruption()?.is_none() {
                    break;
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    findings.used = reader.offset();
    match reader.end() {
        Some(LogFileEndState::Torn { offset, reason: description }) => findings.torn = Some((*offset, description)),
        Some(LogFileEndState::NoHeader) => findings.is_empty = true,
        Some(LogFileEndState::Clean) | None => {}
    }
    Ok(findings)
}

impl TxnLogFileVerifyReport {
    fn add_problem(&mut self, offset: u64, description: impl Into<String>, after: Option<Zxid>) {
        self.problems.push(TxnLogDefect { offset, description: description.into(), after });
    }

    fn check_entry(&mut self, entry: &LogFileTxn, history: &mut TxnLogVerifyState) {
        let last = history.last.replace(entry.zxid);
        if let Err(Error::Corrupt { reason: description, .. }) = entry.decode() {
            self.add_problem(entry.offset, description, last);
        }
        let is_at_start = std::mem::take(&mut history.is_at_start);
        let is_first = entry.zxid.epoch() <= 1 && entry.zxid.counter() == 1;
        let missing = || format!("transactions before {} are missing", entry.zxid);
        match last {
            Some(before) if entry.zxid <= before => {
                self.add_problem(entry.offset, format!("transaction {} is out of order", entry.zxid), last);
            }
            Some(before) if history.has_gap(before, entry.zxid) => {
                let list = if history.is_needed_before(entry.zxid) { &mut self.problems } else { &mut self.notes };
                list.push(TxnLogDefect { offset: entry.offset, description: missing(), after: last });
            }
            None if is_at_start && history.snapshot.is_some() && history.is_needed_before(entry.zxid) => {
                self.add_problem(entry.offset, missing(), history.snapshot);
            }
            // `required_end` comes from files in `dataDir`, so this is that directory and it has no intact snapshot.
            None if is_at_start && history.snapshot.is_none() && history.required_end.is_some() && !is_first => {
                self.add_problem(entry.offset, format!("{}, and no snapshot is intact", missing()), None);
            }
            _ => {}
        }
        history.reached = history.reached.max(entry.zxid);
        self.txns += 1;
        self.first.get_or_insert(entry.zxid);
        self.last = Some(entry.zxid);
    }
}

fn print(
    out: &mut dyn Write,
    name: &str,
    length: u64,
    findings: &TxnLogFileVerifyReport,
    json: bool,
) -> std::io::Result<()> {
    let TxnLogFileVerifyReport { txns, first, last, used, torn, problems, notes, .. } = findings;
    if json {
        let problem = |TxnLogDefect { offset, description, after }: &TxnLogDefect| json!({ "offset": offset, "description": description, "after": after.map(|zxid| zxid.to_string()) });
        let list = |problems: &[TxnLogDefect]| problems.iter().map(problem).collect::<Vec<_>>();
        let object = json!({
            "file": name,
            "ok": problems.is_empty(),
            "txns": txns,
            "first": first.map(|zxid| zxid.to_string()),
            "last": last.map(|zxid| zxid.to_string()),
            "bytes": length,
            "used": used,
            "tornAt": torn.map(|(offset, _)| offset),
            "problems": list(problems),
            "notes": list(notes),
        });
        return writeln!(out, "{object}");
    }
    let verdict = if problems.is_empty() { "ok" } else { "DAMAGED" };
    write!(out, "{name}: {verdict}, {}", render::count(*txns, "transaction"))?;
    if let (Some(first), Some(last)) = (first, last) {
        write!(out, " from {first} to {last}")?;
    }
    writeln!(out, ", {used} of {length} bytes used")?;
    for TxnLogDefect { offset, description, after } in problems {
        let after = after.map_or_else(String::new, |after| format!(", after {after}"));
        writeln!(out, "  at byte {offset}{after}: {description}")?;
    }
    for TxnLogDefect { description, .. } in notes {
        writeln!(out, "  {description}, but a snapshot covers them, so recovery is not affected")?;
    }
    if let Some((offset, description)) = torn {
        let conclusion = if findings.may_be_acknowledged {
            "verify the whole directory to see whether a write was lost"
        } else {
            "it was never acknowledged"
        };
        writeln!(out, "  ends with a torn write at byte {offset} ({description}); {conclusion}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use menagerie_core::state::tree::{DataTree, SnapshotCursor};
    use menagerie_core::storage::snapshot::SnapshotWriteOptions;
    use menagerie_core::storage::{MemDisk, StorageStartOptions};

    use menagerie_core::wire::txn::Txn;

    use super::*;
    use crate::offline::fuzzy_fixture;
    use crate::offline::options::SnapshotVerifyOptions;
    use crate::offline::snapshot_verify;
    use crate::offline::txn_fixture::{apply, record, write_snapshot};
    use crate::text::parse_args;

    const DIR: &str = "/data";
    /// The epoch and the first counter of each log file. A file holds two transactions.
    const FILES: [(u32, u32); 6] = [(1, 1), (1, 3), (2, 1), (3, 1), (3, 3), (3, 5)];

    fn log_path((epoch, counter): (u32, u32)) -> PathBuf {
        Path::new(DIR).join(format!("log.{:x}", Zxid::new(epoch, counter).0))
    }

    /// Returns a data directory as a server leaves it, with an empty snapshot and the logs of [`FILES`].
    fn data_directory() -> MemDisk {
        let (memory, dir) = (MemDisk::new(), Path::new(DIR));
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        disk.create_dir_all(dir).unwrap();
        let mut options = StorageStartOptions::default();
        options.store.log.pre_alloc_bytes = 0;
        let mut store = storage::start(&disk, dir, dir, &options).unwrap().store;
        write_snapshot(&memory, dir, &DataTree::new());
        for (epoch, first) in FILES {
            for zxid in [first, first + 1].map(|counter| Zxid::new(epoch, counter)) {
                store.append(zxid, &record(zxid, Txn::Error { err: -4 }, None)).unwrap();
            }
            store.sync().unwrap();
            store.roll().unwrap();
        }
        memory
    }

    /// Runs `log verify` on `argument`.
    fn verify(disk: &MemDisk, argument: &str) -> (bool, String) {
        let mut out = Vec::new();
        let is_intact = run(&mut fuzzy_fixture::tool(disk, &mut out), &parse_args(&[argument])).unwrap();
        (is_intact, String::from_utf8(out).unwrap())
    }

    /// Returns a data directory in which the last record of the log `file` is cut off.
    fn with_shortened_log(file: (u32, u32)) -> MemDisk {
        let (disk, path) = (data_directory(), log_path(file));
        disk.truncate(&path, disk.len(&path).unwrap() - 5).unwrap();
        disk
    }

    /// Regression test: a missing file was found only between two files of the same epoch.
    #[test]
    fn any_missing_log_file_is_reported() {
        assert!(verify(&data_directory(), DIR).0);
        for file in FILES {
            let disk = data_directory();
            disk.remove(&log_path(file)).unwrap();
            let (is_intact, output) = verify(&disk, DIR);
            assert!(!is_intact && output.matches("DAMAGED").count() == 1, "without {file:?}:\n{output}");
        }
    }

    /// Regression test: the intact file after an unreadable or empty one was reported as damaged too.
    #[test]
    fn file_without_a_valid_header_is_the_only_damaged_file() {
        for contents in [&b"not a transaction log"[..], b""] {
            let disk = data_directory();
            disk.insert_file(&log_path(FILES[4]), contents);
            let (is_intact, output) = verify(&disk, DIR);
            assert!(!is_intact && output.matches("DAMAGED").count() == 1, "{output}");
        }
    }

    /// Regression test: transactions that ZooKeeper 3.8.0 had logged again after a log roll were reported as damage.
    #[test]
    fn transaction_that_is_repeated_in_the_next_file_is_no_damage() {
        let disk = data_directory();
        let (older, newer) = (disk.contents(&log_path((1, 1))).unwrap(), disk.contents(&log_path((1, 3))).unwrap());
        // Each file has a header of 16 bytes and two records of equal length.
        let second_record = &older[16 + (older.len() - 16) / 2..];
        disk.remove(&log_path((1, 3))).unwrap();
        disk.insert_file(&log_path((1, 2)), &[&newer[..16], second_record, &newer[16..]].concat());
        let (is_intact, output) = verify(&disk, DIR);
        assert!(is_intact, "{output}");
    }

    /// Regression test: a snapshot that no server can load excused a missing log before it.
    #[test]
    fn unloadable_snapshot_does_not_cover_a_missing_log() {
        for (digest_zxid, is_flipped, is_loadable) in
            [(Zxid::new(3, 2), false, true), (Zxid::new(3, 2), true, false), (Zxid::new(1, 1), false, false)]
        {
            let (disk, dir, mut tree) = (data_directory(), Path::new(DIR), DataTree::new());
            apply(&mut tree, digest_zxid, &Txn::Error { err: -4 });
            let written = write_snapshot(&disk, dir, &tree);
            let mut bytes = disk.contents(&written).unwrap();
            bytes[100] ^= u8::from(is_flipped);
            disk.remove(&written).unwrap();
            disk.insert_file(&dir.join("snapshot.300000002"), &bytes);
            disk.remove(&log_path(FILES[1])).unwrap();
            let (is_intact, output) = verify(&disk, DIR);
            assert_eq!(is_intact, is_loadable, "{output}");
        }
    }

    /// Runs `snapshot verify --replay` on `argument`.
    fn replay(disk: &MemDisk, argument: &str, json: bool) -> (bool, String) {
        let (options, mut out) = (SnapshotVerifyOptions { json, ..parse_args(&[argument, "--replay"]) }, Vec::new());
        let is_intact = snapshot_verify::run(&mut fuzzy_fixture::tool(disk, &mut out), &options).unwrap();
        (is_intact, String::from_utf8(out).unwrap())
    }

    /// Regression test: in a directory with no `watermarks` file, a fuzzy snapshot passed although the log ended before
    /// the zxid of the snapshot's digest.
    #[test]
    fn replay_must_reach_the_digest_of_a_fuzzy_snapshot() {
        let (is_intact, output) = replay(&fuzzy_fixture::disk(), fuzzy_fixture::DIR, false);
        assert!(!is_intact && output.contains("had logged transactions up to 0x6"), "{output}");
    }

    /// Regression test: a znode in a fuzzy snapshot had a zxid beyond the end of the log, so the log had lost a
    /// transaction. `snapshot verify --replay` missed this if there was neither a digest nor a `watermarks` file.
    #[test]
    fn replay_must_reach_the_znodes_of_a_snapshot_without_a_digest() {
        let disk = fuzzy_fixture::disk_with(&SnapshotWriteOptions { digest: false, ..SnapshotWriteOptions::default() });
        let (is_intact, output) = replay(&disk, fuzzy_fixture::DIR, false);
        assert!(!is_intact && output.contains("had logged transactions up to 0x6"), "{output}");
    }

    /// Regression test: a corrupt log record made an intact snapshot `DAMAGED`.
    #[test]
    fn replay_does_not_blame_the_snapshot_for_a_corrupt_log() {
        let (is_intact, output) = replay(&with_shortened_log(FILES[0]), DIR, false);
        assert!(!is_intact && output.contains("readable, but the log after it is damaged"), "{output}");
    }

    /// Regression test: `snapshot verify --replay` printed `ok` for a directory from which a server refuses to start.
    #[test]
    fn replay_reports_a_missing_newest_log() {
        let disk = data_directory();
        let replay = |json| replay(&disk, DIR, json);
        let (is_intact, output) = replay(false);
        assert!(is_intact, "{output}");
        disk.remove(&log_path(FILES[5])).unwrap();
        let (is_intact, output) = replay(false);
        assert!(!is_intact && output.contains("had logged transactions up to 0x300000006"), "{output}");
        assert!(replay(true).1.contains(r#""expectedLastZxid":"0x300000006""#));
        disk.insert_file(&Path::new(DIR).join("snapshot.300000006"), b"");
        assert!(replay(false).1.contains("ends too early"), "an incomplete snapshot cannot make up for the log");
    }

    /// Regression test: after the deletion of a corrupt log, `log verify` and `snapshot verify --replay` printed `ok`.
    /// But the server did not start, because the log ended before the zxid that it had recorded in the file `damaged`.
    #[test]
    fn log_must_reach_the_zxid_in_the_damage_marker() {
        let (disk, dir, path) = (data_directory(), Path::new(DIR), log_path(FILES[3]));
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let verdicts = || {
            let (log, snapshot) = (verify(&disk, DIR).0, replay(&disk, DIR, false).0);
            [log, snapshot, storage::start(&shared, dir, dir, &StorageStartOptions::default()).is_ok()]
        };
        for file in [dir.join(storage::WATERMARKS_FILE), log_path(FILES[4]), log_path(FILES[5])] {
            disk.remove(&file).unwrap();
        }
        let intact = disk.contents(&path).unwrap();
        disk.insert_file(&path, b"not a transaction log");
        assert_eq!(verdicts(), [false; 3]);
        disk.remove(&path).unwrap();
        assert_eq!(verdicts(), [false; 3]);
        // The file `damaged` records that the log must reach 0x200000003, but epoch 2 ends at 0x200000002. With the log
        // of epoch 3 put back, that unused zxid must not be reported as a missing transaction.
        disk.insert_file(&path, &intact);
        assert_eq!(verdicts(), [true; 3]);
    }

    /// Asserts that `log verify`, `snapshot verify --replay` on the oldest snapshot and the server agree on a directory
    /// with no `watermarks` file, whose newest snapshot is at `zxid` and was changed by `damage`.
    fn assert_recoverable(zxid: Zxid, damage: impl Fn(&mut Vec<u8>), is_recoverable: bool) {
        let (disk, dir, mut tree) = (data_directory(), Path::new(DIR), DataTree::new());
        disk.remove(&dir.join(storage::WATERMARKS_FILE)).unwrap();
        apply(&mut tree, zxid, &Txn::Error { err: -4 });
        let path = write_snapshot(&disk, dir, &tree);
        let mut bytes = disk.contents(&path).unwrap();
        damage(&mut bytes);
        disk.insert_file(&path, &bytes);
        let (log, snapshot) = (verify(&disk, DIR).0, replay(&disk, "/data/snapshot.0", false).0);
        let shared: Arc<dyn Disk> = Arc::new(disk);
        let server = storage::start(&shared, dir, dir, &StorageStartOptions::default()).is_ok();
        assert_eq!([log, snapshot, server], [is_recoverable; 3], "{zxid}");
    }

    /// Regression test: with no `watermarks` file, both tools printed `ok` although only a corrupt snapshot had some
    /// transactions, as after a SNAP sync.
    #[test]
    fn log_must_contain_the_zxid_of_a_corrupt_snapshot() {
        for (epoch, counter, is_recoverable) in [(3, 6, true), (4, 0, true), (3, 9, false), (2, 9, false)] {
            let zxid = Zxid::new(epoch, counter);
            assert_recoverable(zxid, |_| {}, true);
            assert_recoverable(zxid, |bytes| bytes.truncate(200), true);
            assert_recoverable(zxid, |bytes| bytes[100] ^= 1, is_recoverable);
        }
    }

    /// Regression test: a snapshot with a corrupt length counted as intact, as if it only exceeded `--max-buffer`.
    #[test]
    fn snapshot_with_an_impossible_length_is_not_intact() {
        // A path is preceded by its length, in four bytes.
        let damage = |bytes: &mut Vec<u8>| {
            let path = bytes.windows(10).position(|window| window == b"/zookeeper").unwrap();
            bytes[path - 4] = 0x7f;
        };
        assert_recoverable(Zxid::new(3, 9), damage, false);
    }

    /// Regression test: the log did not have to reach such a snapshot, although recovery requires that.
    #[test]
    fn log_must_contain_the_zxid_of_a_compressed_snapshot_above_the_limit() {
        let (disk, tree) = (MemDisk::new(), DataTree::new());
        disk.create_dir_all(Path::new(DIR)).unwrap();
        let compression = Some(snapshot::SnapshotCompression::Gzip);
        let options = SnapshotWriteOptions { compression, ..SnapshotWriteOptions::default() };
        let cursor = SnapshotCursor::new(&tree);
        snapshot::write(&disk, Path::new(DIR), cursor, &[].into(), &options, |visit| visit(&tree)).unwrap();
        let file = SnapshotFile { zxid: Zxid(9), ..storage::snapshot_files(&disk, Path::new(DIR)).unwrap().remove(0) };
        let found = newest_intact_snapshot(&fuzzy_fixture::tool(&disk, &mut Vec::new()), vec![file], 4);
        assert_eq!(found.unwrap(), (None, vec![Zxid(9)]));
    }

    #[test]
    fn file_created_after_the_first_listing_is_not_reported_as_missing() {
        let (mut out, options) = (Vec::new(), parse_args(&[DIR]));
        let mut tool = fuzzy_fixture::tool(&data_directory(), &mut out);
        assert!(verify_directory(&mut tool, &options, &FILES.map(log_path)[..5], true).unwrap());
    }

    #[test]
    fn acknowledged_record_that_is_cut_off_is_not_called_a_torn_write() {
        let (is_intact, output) = verify(&with_shortened_log(FILES[5]), DIR);
        let problem = "after 0x300000005: the log ends here, but the server had logged transactions up to 0x300000006";
        assert!(!is_intact && output.contains(problem) && !output.contains("never acknowledged"), "{output}");
    }

    /// Regression test: the same record was called unacknowledged if the file was named instead of its directory.
    #[test]
    fn cut_off_record_of_a_named_file_is_not_called_unacknowledged() {
        let output = verify(&with_shortened_log(FILES[5]), log_path(FILES[5]).to_str().unwrap()).1;
        assert!(output.contains("verify the whole directory") && !output.contains("never acknowledged"), "{output}");
    }

    /// Regression test: logs that no server can recover from were `ok` if no snapshot was left.
    #[test]
    fn missing_start_of_the_log_is_reported_without_a_snapshot() {
        for (removed, is_intact) in [(&FILES[..0], true), (&FILES[..1], false)] {
            let disk = data_directory();
            disk.remove(&Path::new(DIR).join("snapshot.0")).unwrap();
            for file in removed {
                disk.remove(&log_path(*file)).unwrap();
            }
            let verified = verify(&disk, DIR);
            assert_eq!(verified.0, is_intact, "{}", verified.1);
        }
    }

    /// Regression test: the shortened file was reported as `ok` with a harmless torn write, and the next one as
    /// damaged.
    #[test]
    fn shortened_older_log_is_reported_as_the_damaged_file() {
        let (is_intact, output) = verify(&with_shortened_log(FILES[0]), DIR);
        assert!(!is_intact && output.starts_with("log.100000001: DAMAGED"), "{output}");
        assert!(output.matches("DAMAGED").count() == 1 && !output.contains("never acknowledged"), "{output}");
    }
}
