//! `menagerie log verify`: checks every record of every log file, and looks for gaps between transactions.

use std::io::Write;
use std::path::Path;

use menagerie_core::storage::snapshot::{self, SnapshotReader};
use menagerie_core::storage::{Disk, Error, LogEnd, LogFileEntry, LogReader, SnapshotFile, snapshot_files};
use menagerie_core::wire::Zxid;
use serde_json::json;

use super::options::LogVerifyOptions;
use super::{OfflineToolContext, OfflineToolError, OfflineToolResult, render, source};

/// The verification results for one log file.
#[derive(Debug, Default)]
struct LogFileReport {
    txns: u64,
    first: Option<Zxid>,
    last: Option<Zxid>,
    /// The offset at which the last valid record ends.
    used: u64,
    torn: Option<(u64, &'static str)>,
    is_empty: bool,
    problems: Vec<LogProblem>,
    /// Gaps that a snapshot covers, so that they do not affect recovery.
    notes: Vec<LogProblem>,
}

/// State carried from record to record across the log files of one directory.
#[derive(Debug, Default)]
struct LogScanState {
    last: Option<Zxid>,
    /// The zxid of the newest complete snapshot. Recovery replays the log from here.
    snapshot: Zxid,
}

/// A damaged record or a gap in a log.
#[derive(Debug)]
struct LogProblem {
    /// Byte offset in the file.
    offset: u64,
    description: String,
    /// The last valid transaction before the problem, which may be in an earlier file.
    after: Option<Zxid>,
}

/// Verifies the logs and prints the results. Returns `true` if nothing is damaged or missing.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &LogVerifyOptions) -> OfflineToolResult {
    let files = source::logs(tool.disk.as_ref(), &options.files)?;
    let (mut history, mut directory) = (LogScanState::default(), None);
    let mut is_intact = true;
    for (index, path) in files.iter().enumerate() {
        // Check continuity only within a directory: another directory may belong to another member.
        if path.parent() != directory {
            directory = path.parent();
            history = LogScanState { last: None, snapshot: newest_snapshot(tool, options, path)? };
        }
        let has_next_file = files.get(index + 1).is_some_and(|next| next.parent() == directory);
        tool.start_progress(path);
        let mut findings = verify_file(tool, path, options.limits.max_buffer, &mut history)?;
        if findings.is_empty && has_next_file {
            findings.add_problem(0, "the file is empty, but is not the last log file", history.last);
        }
        is_intact &= findings.problems.is_empty();
        let length = tool.disk.len(path).map_err(|source| Error::Io { action: "read", path: path.clone(), source })?;
        tool.progress.finish_and_clear();
        print(tool.out, &source::name(path), length, &findings, options.json)?;
    }
    Ok(is_intact)
}

/// Returns the zxid of the newest complete snapshot, or zero if there is none.
fn newest_snapshot(
    tool: &OfflineToolContext<'_>,
    options: &LogVerifyOptions,
    log: &Path,
) -> Result<Zxid, OfflineToolError> {
    let disk = tool.disk.as_ref();
    let directory = match &options.snapshots {
        Some(directory) => source::data_directory(disk, directory)?,
        None => source::parent_dir(log).to_owned(),
    };
    for file in snapshot_files(disk, &directory)?.iter().rev() {
        if is_complete(disk, file, options.limits.max_buffer)? {
            return Ok(file.zxid);
        }
    }
    Ok(Zxid::ZERO)
}

/// Returns whether a snapshot was written completely. An uncompressed file needs only a check of its end; a compressed
/// one must be read in full.
fn is_complete(disk: &dyn Disk, file: &SnapshotFile, max_length: usize) -> Result<bool, OfflineToolError> {
    if !snapshot::appears_complete(disk, file)? {
        return Ok(false);
    }
    if file.compression.is_none() {
        return Ok(true);
    }
    let read = SnapshotReader::open(disk, file, max_length).and_then(|mut reader| {
        while reader.next_item()?.is_some() {}
        Ok(())
    });
    match read {
        Err(Error::Corrupt { .. }) => Ok(false),
        read => Ok(read.map(|()| true)?),
    }
}

/// Verifies one log file. `history` carries the state from the preceding files.
fn verify_file(
    tool: &OfflineToolContext<'_>,
    path: &Path,
    max_entry: usize,
    history: &mut LogScanState,
) -> Result<LogFileReport, OfflineToolError> {
    let mut findings = LogFileReport::default();
    let mut reader = match LogReader::open(&tool.disk, path, max_entry) {
        Ok(reader) => reader,
        Err(Error::Corrupt { offset, reason: description, .. }) => {
            findings.add_problem(offset, description, history.last);
            return Ok(findings);
        }
        Err(error) => return Err(error.into()),
    };
    loop {
        match reader.next_entry() {
            Ok(None) => break,
            Ok(Some(entry)) => findings.check_entry(&entry, history),
            Err(Error::Corrupt { offset, reason: description, .. }) => {
                findings.add_problem(offset, description, history.last.take());
                // `take` resets the history, so that the transactions lost to this damage are not also reported as a
                // gap.
                if reader.skip_corruption()?.is_none() {
                    break;
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    findings.used = reader.offset();
    match reader.end() {
        Some(LogEnd::Torn { offset, reason: description }) => findings.torn = Some((*offset, description)),
        Some(LogEnd::NoHeader) => findings.is_empty = true,
        Some(LogEnd::Clean) | None => {}
    }
    Ok(findings)
}

impl LogFileReport {
    fn add_problem(&mut self, offset: u64, description: impl Into<String>, after: Option<Zxid>) {
        self.problems.push(LogProblem { offset, description: description.into(), after });
    }

    fn check_entry(&mut self, entry: &LogFileEntry, history: &mut LogScanState) {
        let last = history.last.replace(entry.zxid);
        if let Err(Error::Corrupt { reason: description, .. }) = entry.decode() {
            self.add_problem(entry.offset, description, last);
        }
        if let Some(before) = last {
            if entry.zxid <= before {
                self.add_problem(entry.offset, format!("transaction {} is out of order", entry.zxid), last);
            } else if entry.zxid != before.next() && entry.zxid.epoch() == before.epoch() {
                let description = format!("transactions before {} are missing", entry.zxid);
                if history.snapshot.next() >= entry.zxid {
                    self.notes.push(LogProblem { offset: entry.offset, description, after: last });
                } else {
                    self.add_problem(entry.offset, description, last);
                }
            }
        }
        self.txns += 1;
        self.first.get_or_insert(entry.zxid);
        self.last = Some(entry.zxid);
    }
}

fn print(out: &mut dyn Write, name: &str, length: u64, findings: &LogFileReport, json: bool) -> std::io::Result<()> {
    let LogFileReport { txns, first, last, used, torn, problems, notes, .. } = findings;
    if json {
        let problem = |LogProblem { offset, description, after }: &LogProblem| json!({ "offset": offset, "description": description, "after": after.map(|zxid| zxid.to_string()) });
        let list = |problems: &[LogProblem]| problems.iter().map(problem).collect::<Vec<_>>();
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
    for LogProblem { offset, description, after } in problems {
        let after = after.map_or_else(String::new, |after| format!(", after {after}"));
        writeln!(out, "  at byte {offset}{after}: {description}")?;
    }
    for LogProblem { description, .. } in notes {
        writeln!(out, "  {description}, but a snapshot covers them, so recovery is not affected")?;
    }
    if let Some((offset, description)) = torn {
        writeln!(out, "  ends with a torn write at byte {offset} ({description}); it was never acknowledged")?;
    }
    Ok(())
}
