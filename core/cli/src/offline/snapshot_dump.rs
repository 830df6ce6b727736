//! `menagerie snapshot dump`: prints a snapshot in the format of ZooKeeper's `SnapshotFormatter`, which other tools
//! parse.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use menagerie_core::state::tree::{NodeKind, placeholder_acl};
use menagerie_core::storage::snapshot::{SnapshotItem, SnapshotReader};
use menagerie_core::storage::{Disk, Error};
use menagerie_core::wire::{Acl, StatPersisted, Zxid};

use super::options::SnapshotDumpOptions;
use super::source::{self, SelectedSnapshot};
use super::{OfflineToolContext, OfflineToolResult, render};

/// Totals collected in the first pass over the snapshot.
#[derive(Default)]
struct SnapshotTotals {
    nodes: u64,
    /// The highest zxid in any znode's stat. In a fuzzy snapshot it exceeds the zxid in the file name.
    last: Zxid,
    /// The timeout in milliseconds and the number of ephemeral znodes, by session id.
    sessions: BTreeMap<i64, (i32, u64)>,
}

/// Prints the snapshot, and returns an error if it is damaged. With `--partial`, the readable part of a damaged
/// snapshot is printed first.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &SnapshotDumpOptions) -> OfflineToolResult {
    let snapshot = source::snapshot(tool.disk.as_ref(), &options.file)?;
    tool.start_progress(&snapshot.file.path);
    let mut totals = SnapshotTotals::default();
    let damage = match count(tool.disk.as_ref(), &snapshot, options, &mut totals).err() {
        Some(error) if !(options.partial && error.is_corruption()) => return Err(error.into()),
        damage => damage,
    };
    // ZooKeeper stores the root under both `""` and `"/"`, and so counts it twice.
    writeln!(tool.out, "ZNode Details (count={}):", totals.nodes + 1)?;
    tool.start_progress(&snapshot.file.path);
    print_nodes(tool, &snapshot, options, totals.nodes)?;
    writeln!(tool.out, "----\nSession Details (sid, timeout, ephemeralCount):")?;
    for (id, (timeout_ms, ephemerals)) in &totals.sessions {
        writeln!(tool.out, "0x{id:x}, {timeout_ms}, {ephemerals}")?;
    }
    if snapshot.name_has_zxid {
        writeln!(tool.out, "----\nLast zxid: {}", totals.last.max(snapshot.file.zxid))?;
    } else {
        writeln!(tool.out, "----\nLast zxid: {} or later (the file name contains no zxid)", totals.last)?;
    }
    damage.map_or(Ok(true), |error| Err(error.into()))
}

fn count(
    disk: &dyn Disk,
    snapshot: &SelectedSnapshot,
    options: &SnapshotDumpOptions,
    totals: &mut SnapshotTotals,
) -> Result<(), Error> {
    let mut reader = SnapshotReader::open(disk, &snapshot.file, options.limits.max_buffer)?;
    while let Some(item) = reader.next_item()? {
        match item {
            SnapshotItem::Session { id, timeout_ms } => {
                totals.sessions.insert(id, (timeout_ms, 0));
            }
            SnapshotItem::Acl { .. } => {}
            SnapshotItem::Node { stat, .. } => {
                totals.nodes += 1;
                totals.last = totals.last.max(stat.mzxid).max(stat.pzxid);
                if let NodeKind::Ephemeral(owner) = NodeKind::of_owner(stat.ephemeral_owner)
                    && let Some((_, ephemerals)) = totals.sessions.get_mut(&owner)
                {
                    *ephemerals += 1;
                }
            }
        }
    }
    Ok(())
}

/// Prints the first `nodes` znodes, which are known to be readable.
fn print_nodes(
    tool: &mut OfflineToolContext<'_>,
    snapshot: &SelectedSnapshot,
    options: &SnapshotDumpOptions,
    nodes: u64,
) -> OfflineToolResult {
    let disk = Arc::clone(&tool.disk);
    let mut reader = SnapshotReader::open(disk.as_ref(), &snapshot.file, options.limits.max_buffer)?;
    let mut acls = BTreeMap::from([(-1, Acl::open())]);
    let mut left = nodes;
    while left > 0
        && let Some(item) = reader.next_item()?
    {
        match item {
            SnapshotItem::Acl { key, acl } if acl != placeholder_acl() => {
                acls.insert(key, acl);
            }
            SnapshotItem::Session { .. } | SnapshotItem::Acl { .. } => {}
            SnapshotItem::Node { path, acl_key, stat } => {
                left -= 1;
                let path = if path.is_empty() { "/" } else { &path };
                writeln!(tool.out, "----\n{path}")?;
                print_stat(tool.out, &stat)?;
                print_data(tool.out, reader.data(), options.data)?;
                if options.acl {
                    let acl = acls.get(&acl_key).map_or_else(|| "unknown".to_owned(), |acl| render::acl(acl));
                    writeln!(tool.out, "  acl = {acl}")?;
                }
            }
        }
    }
    Ok(true)
}

fn print_stat(out: &mut dyn Write, stat: &StatPersisted) -> io::Result<()> {
    writeln!(out, "  cZxid = {:#016x}", stat.czxid.0)?;
    writeln!(out, "  ctime = {}", render::java_time(stat.ctime))?;
    writeln!(out, "  mZxid = {:#016x}", stat.mzxid.0)?;
    writeln!(out, "  mtime = {}", render::java_time(stat.mtime))?;
    writeln!(out, "  pZxid = {:#016x}", stat.pzxid.0)?;
    writeln!(out, "  cversion = {}", stat.cversion)?;
    writeln!(out, "  dataVersion = {}", stat.version)?;
    writeln!(out, "  aclVersion = {}", stat.aversion)?;
    writeln!(out, "  ephemeralOwner = {:#016x}", stat.ephemeral_owner)
}

fn print_data(out: &mut dyn Write, data: Option<&[u8]>, is_wanted: bool) -> io::Result<()> {
    if is_wanted {
        writeln!(out, "  data = {}", render::base64(data).unwrap_or_default())
    } else {
        writeln!(out, "  dataLength = {}", data.map_or(0, <[u8]>::len))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::offline::fuzzy_fixture;
    use crate::text::parse_args;

    /// The file name gives the zxid at which a snapshot began, but a fuzzy snapshot also reflects later transactions.
    /// ZooKeeper prints the higher of the two zxids.
    #[test]
    fn last_zxid_is_the_highest_in_a_fuzzy_snapshot() {
        let options = parse_args(&[fuzzy_fixture::DIR, "--max-buffer", "1048576"]);
        let mut out = Vec::new();
        assert!(run(&mut fuzzy_fixture::tool(&fuzzy_fixture::disk(), &mut out), &options).unwrap());
        let text = String::from_utf8(out).unwrap();
        assert!(text.ends_with("----\nLast zxid: 0x6\n"), "{text}");
    }
}
