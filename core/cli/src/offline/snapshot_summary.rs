//! `menagerie snapshot summary`: prints the number of znodes and bytes in each subtree.

use serde_json::json;

use super::options::SnapshotSummaryOptions;
use super::snapshot_map::{ParsedSnapshotContents, depth};
use super::{OfflineToolContext, OfflineToolError, OfflineToolResult, render, source, txn_text};

/// Prints the bytes of data and the number of descendants for the selected znode, and for each znode up to `--depth`
/// levels below it.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &SnapshotSummaryOptions) -> OfflineToolResult {
    let file = source::snapshot(tool.disk.as_ref(), &options.file)?.file;
    let map = ParsedSnapshotContents::load(tool, &file, options.limits.max_buffer)?;
    let top = options.path.as_str();
    if !map.nodes.contains_key(top) {
        return Err(OfflineToolError::Refused(format!(
            "there is no znode {} in {}",
            render::path(top),
            file.path.display()
        )));
    }
    let deepest = depth(top).saturating_add(options.depth);
    for (path, sum) in map.subtree_totals() {
        if !txn_text::is_at_or_below(path, top) || depth(path) > deepest {
            continue;
        }
        if options.json {
            let object = json!({ "path": path, "descendants": sum.descendants, "bytes": sum.bytes });
            writeln!(tool.out, "{object}")?;
        } else {
            let (below, bytes) = (sum.descendants, sum.bytes);
            writeln!(tool.out, "{bytes:>12} bytes {below:>9} znodes below  {}", render::path(path))?;
        }
    }
    Ok(true)
}
