//! `menagerie snapshot verify`: checks that a server could recover from a snapshot and, optionally, the logs after it.

use std::io::{self, Write};

use menagerie_core::state::tree::CONFIG_PATH;
use menagerie_core::storage::snapshot::{SnapshotDigest, SnapshotItem, SnapshotReader};
use menagerie_core::storage::{
    self, Disk, Error, RecoveredData, SnapshotFile, StorageRecoveryOptions, log_files, recover_from_snapshot,
};
use menagerie_core::wire::Zxid;
use serde_json::json;

use super::error::MAX_BUFFER_HINT;
use super::log_verify::newest_intact_snapshot;
use super::options::SnapshotVerifyOptions;
use super::source::{self, SelectedSnapshot};
use super::{OfflineToolContext, OfflineToolError, OfflineToolResult, render};
use crate::text::hex;

/// Verifies each snapshot and prints the results. Returns `true` if all of them pass.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &SnapshotVerifyOptions) -> OfflineToolResult {
    let mut is_intact = true;
    for argument in &options.files {
        source::refuse_pending_snapshot(tool.disk.as_ref(), argument)?;
        for snapshot in source::snapshots(tool.disk.as_ref(), argument)? {
            is_intact &= verify(tool, options, &snapshot)?;
        }
    }
    Ok(is_intact)
}

fn verify(
    tool: &mut OfflineToolContext<'_>,
    options: &SnapshotVerifyOptions,
    snapshot: &SelectedSnapshot,
) -> OfflineToolResult {
    let path = &snapshot.file.path;
    let log_dir = match (options.replay, &options.logs) {
        (false, _) => None,
        (true, _) if !snapshot.name_has_zxid => {
            return Err(OfflineToolError::Usage(format!(
                "cannot replay logs after {}: the file is not named snapshot.<zxid>",
                path.display()
            )));
        }
        (true, None) => Some(source::parent_dir(path).to_owned()),
        (true, Some(dir)) => Some(source::data_directory(tool.disk.as_ref(), dir)?),
    };
    let recover =
        StorageRecoveryOptions { max_entry_bytes: options.limits.max_buffer, ..StorageRecoveryOptions::default() };
    // Read the durable zxid before the log, because a running server raises it only after it has written the log.
    let (required_end, skipped) = match log_dir {
        Some(_) => required_zxids(tool, &snapshot.file, options.limits.max_buffer)?,
        None => (None, Vec::new()),
    };
    tool.start_progress(path);
    let recovered = recover_from_snapshot(&tool.disk, &snapshot.file, log_dir.as_deref(), &skipped, &recover);
    let mut recovered = match recovered {
        Ok(recovered) => recovered,
        Err(error @ Error::Corrupt { .. }) => {
            tool.progress.finish_and_clear();
            // Recovery checks the end of the file first, but a wrong header shows that this is another kind of file.
            let opened = SnapshotReader::open(tool.disk.as_ref(), &snapshot.file, options.limits.max_buffer);
            let error = opened.err().filter(|header| header.offset() == Some(0)).unwrap_or(error);
            print_damage(tool.out, snapshot, &error, options.json)?;
            if error.exceeds_limit() {
                tool.out.flush()?;
                note!("  {MAX_BUFFER_HINT}");
            }
            return Ok(false);
        }
        Err(error) => return Err(error.into()),
    };
    // A fuzzy snapshot reflects transactions after the zxid in its name, and the log must contain them. Find the last
    // one from the snapshot's digest or znodes. This detects a shortened log even without a `watermarks` file.
    let fuzzy_until = match recorded(&recovered) {
        _ if !options.replay => None,
        Some(digest) => Some(digest.zxid),
        None => Some(last_znode_change(tool.disk.as_ref(), &snapshot.file, options.limits.max_buffer)?),
    };
    tool.progress.finish_and_clear();
    // Recovery cannot check the snapshot's digest if the file name has no zxid, so compare it with the loaded tree
    // here. A mismatch does not count as damage, because it is normal for a fuzzy snapshot.
    if !snapshot.name_has_zxid && recorded(&recovered).is_some_and(|found| found.digest == recovered.tree.digest()) {
        recovered.report.digests.matched = 1;
    }
    let report = &recovered.report;
    // A fuzzy snapshot may lack ACLs that only the log has.
    let has_lost_acls = options.replay && report.missing_acls > 0;
    let lost_end = required_end.max(fuzzy_until).filter(|end| *end > recovered.last_zxid);
    let is_intact = report.digests.mismatched == 0 && report.gaps.is_empty() && !has_lost_acls && lost_end.is_none();
    let print = if options.json { print_json } else { print_text };
    print(tool.out, snapshot, &recovered, is_intact, lost_end)?;
    if let Some(dir) = &log_dir
        && log_files(tool.disk.as_ref(), dir)?.is_empty()
    {
        // Flush first, so that the note appears after the result.
        tool.out.flush()?;
        note!("note: nothing was replayed, because {} contains no log; pass the dataLogDir as --logs", dir.display());
    }
    Ok(is_intact)
}

/// Returns the zxid that the log after `file` must reach, unless a newer intact snapshot covers it. Also returns the
/// zxids that the log must contain because the newest snapshots are corrupt.
fn required_zxids(
    tool: &OfflineToolContext<'_>,
    file: &SnapshotFile,
    max_length: usize,
) -> Result<(Option<Zxid>, Vec<Zxid>), Error> {
    let disk = tool.disk.as_ref();
    let snap_dir = source::parent_dir(&file.path);
    let durable = storage::min_last_zxid(disk, snap_dir)?;
    let mut newer = storage::snapshot_files(disk, snap_dir)?;
    newer.retain(|other| other.zxid > file.zxid);
    let (intact, skipped) = newest_intact_snapshot(tool, newer, max_length)?;
    let end = durable.max(skipped.iter().copied().max()).filter(|end| Some(*end) > intact);
    Ok((end, skipped))
}

/// Returns the highest zxid in the stats of a snapshot. Skips the config znode, whose `mzxid` a leader may set without
/// a transaction.
fn last_znode_change(disk: &dyn Disk, file: &SnapshotFile, max_length: usize) -> Result<Zxid, Error> {
    let (mut reader, mut last) = (SnapshotReader::open(disk, file, max_length)?, Zxid::ZERO);
    while let Some(item) = reader.next_item()? {
        if let SnapshotItem::Node { path, stat, .. } = item
            && path != CONFIG_PATH
        {
            last = last.max(stat.mzxid).max(stat.pzxid);
        }
    }
    Ok(last)
}

fn print_damage(out: &mut dyn Write, snapshot: &SelectedSnapshot, error: &Error, json: bool) -> io::Result<()> {
    if json {
        let object = json!({
            "file": snapshot.name(),
            "ok": false,
            "offset": error.offset(),
            "description": error.to_string(),
        });
        return writeln!(out, "{object}");
    }
    let is_in_log = matches!(error, Error::Corrupt { path, .. } if *path != snapshot.file.path);
    let verdict = if is_in_log { "readable, but the log after it is damaged" } else { "DAMAGED" };
    writeln!(out, "{}: {verdict}\n  {error}", snapshot.name())
}

fn print_text(
    out: &mut dyn Write,
    snapshot: &SelectedSnapshot,
    recovered: &RecoveredData,
    is_intact: bool,
    lost_end: Option<Zxid>,
) -> io::Result<()> {
    let (tree, report) = (&recovered.tree, &recovered.report);
    // Digests are expected to differ after a gap, so only an earlier mismatch counts against the snapshot.
    let is_only_log_damaged =
        report.gaps.first().is_some_and(|gap| report.digests.first_mismatch.is_none_or(|first| first > gap.after));
    let (verdict, remark) = match (is_intact, is_only_log_damaged) {
        (true, _) => ("ok", ""),
        (false, true) => ("intact", ", but the log after it has a gap"),
        (false, false) if lost_end.is_some() && report.digests.mismatched == 0 => {
            ("intact", ", but the log after it ends too early")
        }
        (false, false) => ("DAMAGED", ""),
    };
    let znodes = report.snapshot.as_ref().map_or(0, |snapshot| snapshot.znodes);
    writeln!(out, "{}: {verdict}, {}{remark}", snapshot.name(), render::count(znodes as u64, "znode"))?;
    if report.log_files > 0 {
        let txns = render::count(report.txns_replayed, "transaction");
        let files = render::count(report.log_files as u64, "log file");
        writeln!(out, "  then {txns} from {files}, up to {}", recovered.last_zxid)?;
    }
    writeln!(
        out,
        "  {} ({} ephemeral, {}, {} with a time to live), {}, {} of paths and data",
        render::count(tree.len() as u64, "znode"),
        tree.ephemeral_count(),
        render::count(tree.containers().count() as u64, "container"),
        tree.ttl_nodes().count(),
        render::count(recovered.sessions.len() as u64, "session"),
        render::count(tree.approximate_data_size(), "byte")
    )?;
    write!(out, "  digest 0x{:x}", tree.digest())?;
    if let Some(recorded) = recorded(recovered) {
        write!(out, "; the snapshot records 0x{:x} at {}", recorded.digest, recorded.zxid)?;
    }
    let is_snapshot_only = report.log_files == 0;
    match (recorded(recovered), compared(recovered)) {
        // A fuzzy snapshot reflects only part of the later transactions, so its digest can be checked only after a
        // replay.
        (Some(recorded), 0) if is_snapshot_only && recorded.zxid >= recovered.last_zxid => {
            let condition =
                if snapshot.name_has_zxid { "" } else { ", if the file has its original name snapshot.<zxid>" };
            writeln!(out, ", which only --replay can check{condition}")?;
        }
        (_, compared) => {
            let compared = render::count(compared, "digest");
            writeln!(out, "; {compared} compared, {} differ", report.digests.mismatched)?;
        }
    }
    if let Some(first) = report.digests.first_mismatch {
        writeln!(out, "  the first digest mismatch is at {first}")?;
        if is_snapshot_only {
            writeln!(out, "  a delete or ACL change during the snapshot could explain this; confirm with --replay")?;
        }
    }
    if let Some(first) = report.digests.first_resolved {
        let digests = render::count(report.digests.resolved, "earlier digest");
        writeln!(out, "  {digests} differed, from {first}, but a later one matches; do not truncate into that range")?;
    }
    if report.missing_acls > 0 {
        let znodes = render::count(report.missing_acls as u64, "znode");
        writeln!(out, "  the ACL of {znodes} is missing; only the log after the snapshot can restore it")?;
    }
    for gap in &report.gaps {
        writeln!(out, "  the log has a gap between {} and {}", gap.after, gap.before)?;
    }
    if let Some(end) = lost_end {
        writeln!(out, "  the server had logged transactions up to {end}")?;
    }
    for (path, offset, reason) in &report.torn_tails {
        let name = source::name(path);
        writeln!(out, "  {name} ends with a torn write at byte {offset} ({reason})")?;
    }
    Ok(())
}

fn print_json(
    out: &mut dyn Write,
    snapshot: &SelectedSnapshot,
    recovered: &RecoveredData,
    is_intact: bool,
    lost_end: Option<Zxid>,
) -> io::Result<()> {
    let (tree, report) = (&recovered.tree, &recovered.report);
    let mut object = json!({
        "file": snapshot.name(),
        "ok": is_intact,
        "lastZxid": recovered.last_zxid.to_string(),
        "txnsReplayed": report.txns_replayed,
        "logFiles": report.log_files,
        "znodes": tree.len(),
        "ephemerals": tree.ephemeral_count(),
        "containers": tree.containers().count(),
        "ttlZnodes": tree.ttl_nodes().count(),
        "sessions": recovered.sessions.len(),
        "dataSize": tree.approximate_data_size(),
        "digest": hex(tree.digest() as i64),
        "recorded": recorded(recovered).map(|recorded| {
            json!({ "zxid": recorded.zxid.to_string(), "digest": hex(recorded.digest as i64) })
        }),
        "digestsCompared": compared(recovered),
        "digestsDifferent": report.digests.mismatched,
        "firstDifferent": report.digests.first_mismatch.map(|zxid| zxid.to_string()),
        "gaps": report.gaps.len(),
        "missingAcls": report.missing_acls,
    });
    if let Some(first) = report.digests.first_resolved {
        object["digestsResolved"] = report.digests.resolved.into();
        object["firstResolved"] = first.to_string().into();
    }
    if let Some(end) = lost_end {
        object["expectedLastZxid"] = end.to_string().into();
    }
    writeln!(out, "{object}")
}

fn recorded(recovered: &RecoveredData) -> Option<SnapshotDigest> {
    recovered.report.snapshot.as_ref()?.digest
}

fn compared(recovered: &RecoveredData) -> u64 {
    recovered.report.digests.matched + recovered.report.digests.mismatched
}
