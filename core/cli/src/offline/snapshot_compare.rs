//! `menagerie snapshot compare`: prints the differences between two snapshots, either per znode or as subtree totals in
//! the format of ZooKeeper's `SnapshotComparer`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use serde_json::json;

use super::options::SnapshotCompareOptions;
use super::snapshot_map::{LoadedSnapshotZnode, ParsedSnapshotContents, SubtreeTotals, depth};
use super::{OfflineToolContext, OfflineToolResult, render, source};
use crate::text::hex;

/// Prints the differences. Returns `true` if there are none.
pub(super) fn run(tool: &mut OfflineToolContext<'_>, options: &SnapshotCompareOptions) -> OfflineToolResult {
    let left = source::snapshot(tool.disk.as_ref(), &options.left)?;
    let right = source::snapshot(tool.disk.as_ref(), &options.right)?;
    let maps = [&left, &right].map(|side| ParsedSnapshotContents::load(tool, &side.file, options.limits.max_buffer));
    let [left_map, right_map] = maps;
    let (left_map, right_map) = (left_map?, right_map?);
    if options.bytes.is_some() || options.nodes.is_some() {
        let limits = (options.bytes.unwrap_or(u64::MAX), options.nodes.unwrap_or(u64::MAX));
        let (left, right) = (left_map.subtree_totals(), right_map.subtree_totals());
        return Ok(print_subtree_differences(tool.out, &left, &right, limits)?);
    }
    let mut differences = SnapshotDiffPrinter { out: tool.out, json: options.json, count: 0 };
    differences.nodes(&left_map, &right_map)?;
    differences.sessions(&left_map, &right_map)?;
    let count = differences.count;
    if !options.json {
        let (left, right) = (left.name(), right.name());
        let nodes = |map: &ParsedSnapshotContents| render::count(map.nodes.len() as u64, "znode");
        let count = render::count(count, "difference");
        writeln!(tool.out, "{left} ({}) and {right} ({}): {count}", nodes(&left_map), nodes(&right_map))?;
    }
    Ok(count == 0)
}

struct SnapshotDiffPrinter<'a> {
    out: &'a mut dyn Write,
    json: bool,
    count: u64,
}

impl SnapshotDiffPrinter<'_> {
    fn nodes(&mut self, left: &ParsedSnapshotContents, right: &ParsedSnapshotContents) -> io::Result<()> {
        let paths: BTreeSet<&String> = left.nodes.keys().chain(right.nodes.keys()).collect();
        for path in paths {
            match (left.nodes.get(path), right.nodes.get(path)) {
                (Some(_), None) => self.print_node('-', path, &[])?,
                (None, Some(_)) => self.print_node('+', path, &[])?,
                (Some(left), Some(right)) if left != right => {
                    let changes = changes(left, right, self.json);
                    self.print_node('~', path, &changes)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn sessions(&mut self, left: &ParsedSnapshotContents, right: &ParsedSnapshotContents) -> io::Result<()> {
        let ids: BTreeSet<i64> = left.sessions.keys().chain(right.sessions.keys()).copied().collect();
        for id in ids {
            let sign = match (left.sessions.get(&id), right.sessions.get(&id)) {
                (Some(left), Some(right)) if left == right => continue,
                (Some(_), Some(_)) => '~',
                (Some(_), None) => '-',
                (None, _) => '+',
            };
            self.count += 1;
            let id = hex(id);
            if self.json {
                writeln!(self.out, "{}", json!({ "session": id, "difference": difference_name(sign) }))?;
            } else {
                writeln!(self.out, "{sign} session {id}")?;
            }
        }
        Ok(())
    }

    fn print_node(&mut self, sign: char, path: &str, changes: &[SnapshotFieldChange]) -> io::Result<()> {
        self.count += 1;
        if self.json {
            let changes: serde_json::Map<_, _> = changes
                .iter()
                .map(|(field, left, right)| ((*field).to_owned(), json!({ "left": left, "right": right })))
                .collect();
            let object = json!({ "path": path, "difference": difference_name(sign), "changes": changes });
            return writeln!(self.out, "{object}");
        }
        write!(self.out, "{sign} {}", render::path(path))?;
        for (index, (field, left, right)) in changes.iter().enumerate() {
            let [left, right] = [left, right].map(|value| value.as_deref().unwrap_or("null"));
            write!(self.out, "{} {field} {left} -> {right}", if index == 0 { ":" } else { "," })?;
        }
        writeln!(self.out)
    }
}

fn difference_name(sign: char) -> &'static str {
    match sign {
        '-' => "only left",
        '+' => "only right",
        _ => "changed",
    }
}

/// A field's name, its left value and its right value. `None` stands for null data.
type SnapshotFieldChange = (&'static str, Option<String>, Option<String>);

/// Returns the fields that differ. For JSON, data is given in full as base64.
fn changes(left: &LoadedSnapshotZnode, right: &LoadedSnapshotZnode, json: bool) -> Vec<SnapshotFieldChange> {
    let data = |node: &LoadedSnapshotZnode| {
        let data = node.data.as_deref();
        if json { render::base64(data) } else { Some(render::data(data, render::DATA_SHOWN)) }
    };
    let data = (left.data != right.data).then(|| ("data", data(left), data(right)));
    let (a, b) = (&left.stat, &right.stat);
    let fields = [
        ("acl", render::acl(&left.acl), render::acl(&right.acl), left.acl != right.acl),
        ("czxid", a.czxid.to_string(), b.czxid.to_string(), a.czxid != b.czxid),
        ("mzxid", a.mzxid.to_string(), b.mzxid.to_string(), a.mzxid != b.mzxid),
        ("pzxid", a.pzxid.to_string(), b.pzxid.to_string(), a.pzxid != b.pzxid),
        ("ctime", render::time(a.ctime), render::time(b.ctime), a.ctime != b.ctime),
        ("mtime", render::time(a.mtime), render::time(b.mtime), a.mtime != b.mtime),
        ("version", a.version.to_string(), b.version.to_string(), a.version != b.version),
        ("cversion", a.cversion.to_string(), b.cversion.to_string(), a.cversion != b.cversion),
        ("aversion", a.aversion.to_string(), b.aversion.to_string(), a.aversion != b.aversion),
        ("owner", hex(a.ephemeral_owner), hex(b.ephemeral_owner), a.ephemeral_owner != b.ephemeral_owner),
    ];
    let changed = fields.into_iter().filter(|(.., differs)| *differs);
    data.into_iter().chain(changed.map(|(field, left, right, _)| (field, Some(left), Some(right)))).collect()
}

/// Prints, level by level, the subtrees whose totals differ by more than `limits` (bytes, znodes). Returns `true` if
/// there are none.
fn print_subtree_differences(
    out: &mut dyn Write,
    left: &BTreeMap<&str, SubtreeTotals>,
    right: &BTreeMap<&str, SubtreeTotals>,
    limits: (u64, u64),
) -> io::Result<bool> {
    let mut paths: Vec<_> = left.keys().chain(right.keys()).copied().collect::<BTreeSet<_>>().into_iter().collect();
    paths.sort_by_key(|path| depth(path));
    let is_large = |bytes: u64, nodes: u64| bytes > limits.0 || nodes > limits.1;
    let mut level = None;
    let mut are_equal = true;
    for path in paths {
        if level.replace(depth(path)) != Some(depth(path)) {
            writeln!(out, "Analysis for depth {}", depth(path))?;
        }
        let line = match (left.get(path), right.get(path)) {
            (Some(left), Some(right)) => {
                let (bytes, nodes) = (left.bytes.abs_diff(right.bytes), left.descendants.abs_diff(right.descendants));
                let delta = |left: u64, right: u64| i128::from(right) - i128::from(left);
                is_large(bytes, nodes).then(|| {
                    format!(
                        "found in both trees. Delta: {} bytes, {} descendants",
                        delta(left.bytes, right.bytes),
                        delta(left.descendants, right.descendants)
                    )
                })
            }
            (Some(sum), None) => is_large(sum.bytes, sum.descendants).then(|| only("left", *sum)),
            (None, sum) => sum.filter(|sum| is_large(sum.bytes, sum.descendants)).map(|sum| only("right", *sum)),
        };
        if let Some(line) = line {
            are_equal = false;
            writeln!(out, "Node {} {line}", render::path(path))?;
        }
    }
    Ok(are_equal)
}

fn only(side: &str, sum: SubtreeTotals) -> String {
    let SubtreeTotals { bytes, descendants } = sum;
    format!("found only in {side} tree. Descendant size: {bytes}. Descendant count: {descendants}")
}

#[cfg(test)]
mod tests {
    use menagerie_core::wire::StatPersisted;

    use super::*;

    /// Regression test: null data was printed as the string `"null"`, which is valid base64 for three other bytes.
    #[test]
    fn null_data_is_null_in_json() {
        let node = |data| LoadedSnapshotZnode { data, acl: Vec::new().into(), stat: StatPersisted::default() };
        let changed = changes(&node(None), &node(Some(Box::from(*b"a"))), true);
        assert_eq!(json!(changed), json!([["data", null, "YQ=="]]));
    }
}
