//! `menagerie log dump`: prints one line per transaction.

use std::path::Path;

use menagerie_core::storage::{Error, LogFileEndState, LogFileTxn, LogReader};
use menagerie_core::wire::txn::TxnRecord;

use super::error::hint;
use super::options::LogDumpOptions;
use super::{OfflineToolContext, OfflineToolError, OfflineToolResult, render, source, txn_json, txn_text};

/// Prints the selected transactions. Returns `true` if no damage was found.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &LogDumpOptions) -> OfflineToolResult {
    let files = source::logs(tool.disk.as_ref(), &options.files)?;
    let mut is_intact = true;
    // The directory whose logs have gone past the `--to` zxid. Its files that start later are skipped.
    let mut done = None;
    for path in &files {
        let starts_later =
            source::first_zxid(path).zip(options.to).is_some_and(|(first, to)| first > to.0.cast_unsigned());
        if starts_later && path.parent() == done {
            continue;
        }
        if files.len() > 1 && !options.json {
            writeln!(tool.out, "{}:", source::name(path))?;
        }
        tool.start_progress(path);
        let mut reader = match LogReader::open(&tool.disk, path, options.limits.max_buffer) {
            Err(error) if options.skip_damage && error.is_corruption() => {
                is_intact = false;
                tool.out.flush()?;
                tool.progress.finish_and_clear();
                note!("error: {error}\n  skipped all of {}", source::name(path));
                continue;
            }
            opened => opened?,
        };
        let (is_file_intact, is_past) = dump(tool, options, &mut reader)?;
        is_intact &= is_file_intact;
        if is_past {
            done = path.parent();
            continue;
        }
        report_log_end(tool, path, reader.end());
    }
    Ok(is_intact)
}

/// Prints one file. Returns whether it was undamaged, and whether a transaction after `--to` was reached.
fn dump(
    tool: &mut OfflineToolContext<'_>,
    options: &LogDumpOptions,
    reader: &mut LogReader,
) -> Result<(bool, bool), OfflineToolError> {
    let mut is_intact = true;
    loop {
        let read = reader.next_entry().and_then(|entry| match entry {
            None => Ok(None),
            Some(entry) => entry.decode().map(|record| Some((entry, record))),
        });
        match read {
            Ok(None) => return Ok((is_intact, false)),
            Ok(Some((entry, _))) if options.to.is_some_and(|to| entry.zxid > to) => return Ok((is_intact, true)),
            Ok(Some((entry, record))) => {
                if matches_filters(options, &record) {
                    print(tool, options, &entry, &record)?;
                }
            }
            Err(error) if options.skip_damage && error.is_corruption() => {
                is_intact = false;
                tool.out.flush()?;
                skip(tool, reader, &error)?;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Reports the damage and advances the reader to the next valid record.
fn skip(tool: &OfflineToolContext<'_>, reader: &mut LogReader, error: &Error) -> Result<(), Error> {
    tool.progress.finish_and_clear();
    note!("error: {error}{}", hint(error));
    // If the record was intact but could not be decoded, the reader is already past it.
    if error.offset().is_some_and(|offset| offset < reader.offset()) {
        return Ok(());
    }
    let (from, path) = (reader.offset(), source::name(reader.path()));
    if let Some(to) = reader.skip_corruption()? {
        note!("  skipped {} of {path}, to byte {to}", render::count(to - from, "byte"));
    } else {
        note!("  no further valid records in {path}");
    }
    Ok(())
}

fn matches_filters(options: &LogDumpOptions, record: &TxnRecord) -> bool {
    options.from.is_none_or(|from| record.header.zxid >= from)
        && options.session.is_none_or(|session| record.header.client_id == session)
        && options.path.as_deref().is_none_or(|path| txn_text::touches_subtree(&record.txn, path))
}

fn print(
    tool: &mut OfflineToolContext<'_>,
    options: &LogDumpOptions,
    entry: &LogFileTxn,
    record: &TxnRecord,
) -> std::io::Result<()> {
    if options.json {
        writeln!(tool.out, "{}", txn_json::object(entry, record))
    } else {
        let data_shown = if options.full { usize::MAX } else { render::DATA_SHOWN };
        writeln!(tool.out, "{}", txn_text::line(record, data_shown))
    }
}

fn report_log_end(tool: &mut OfflineToolContext<'_>, path: &Path, end: Option<&LogFileEndState>) {
    let name = source::name(path);
    let note = match end {
        None | Some(LogFileEndState::Clean) => return,
        Some(LogFileEndState::NoHeader) => format!("note: {name} is empty"),
        Some(LogFileEndState::Torn { offset, reason }) => {
            format!("note: {name} ends with a torn write at byte {offset} ({reason})")
        }
    };
    tool.progress.finish_and_clear();
    // Flush first, so that the note follows the file's transactions when both streams go to one terminal.
    let _ = tool.out.flush();
    note!("{note}");
}
