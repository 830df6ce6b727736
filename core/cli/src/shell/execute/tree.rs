//! The `tree` command, which draws a subtree, and the Stat summary that it shares with `find -s`.

use menagerie_core::client::VisitedNode;
use menagerie_core::wire::{Stat, path};

use super::super::contents::next_readable;
use super::super::json::ZnodeJson;
use super::znode::print_json;
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult};
use crate::shell::output::ShellOutputWriter;

impl ShellCommandRunner<'_> {
    pub(super) async fn tree(
        &self,
        root: &str,
        depth: Option<usize>,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let mut walk = self.client.walk(root).max_depth(depth.unwrap_or(usize::MAX));
        let mut drawing = TreeIndentBuilder::default();
        let mut denied: u64 = 0;
        while let Some(node) = next_readable(&mut walk, &mut denied).await? {
            if self.format.json {
                print_json(ZnodeJson { path: &node.path, ..ZnodeJson::default() }, with_stat, &node.stat, out)?;
                continue;
            }
            let branch = drawing.branch(&node);
            let name = if node.depth == 0 { node.path.as_str() } else { path::name(&node.path) };
            let mut name = name.to_owned();
            if node.stat.ephemeral_owner != 0 {
                name = self.format.style.ephemeral(&name);
            } else if node.stat.num_children > 0 {
                name = self.format.style.parent(&name);
            }
            let is_truncated = depth == Some(node.depth) && node.stat.num_children > 0;
            let below = if is_truncated { format!("  [{} below]", node.stat.num_children) } else { String::new() };
            let details = if with_stat { format!("  ({})", stat_summary(&node.stat)) } else { String::new() };
            let style = self.format.style;
            writeln!(out, "{}{name}{}", style.dim(&branch), style.dim(&format!("{details}{below}")))?;
        }
        match denied {
            0 => Ok(()),
            _ => Err(ShellExecutionError::Refused(format!("{denied} znode(s) are not shown: permission denied"))),
        }
    }
}

/// Builds the box-drawing prefix of each line of the tree.
#[derive(Default)]
struct TreeIndentBuilder {
    /// For each ancestor of the current znode, whether it is the last of its siblings.
    last: Vec<bool>,
}

impl TreeIndentBuilder {
    fn branch(&mut self, node: &VisitedNode) -> String {
        self.last.truncate(node.depth);
        let bars = self.last.iter().skip(1).map(|&last| if last { "    " } else { "│   " });
        let mut branch: String = bars.collect();
        if node.depth > 0 {
            branch.push_str(if node.is_last { "└── " } else { "├── " });
        }
        self.last.push(node.is_last);
        branch
    }
}

/// Summarises a Stat, for example `11 bytes, version 3, ephemeral of 0x1f`.
pub(super) fn stat_summary(stat: &Stat) -> String {
    let owner = match stat.ephemeral_owner {
        0 => String::new(),
        owner => format!(", ephemeral of 0x{owner:x}"),
    };
    let bytes = if stat.data_length == 1 { "byte" } else { "bytes" };
    format!("{} {bytes}, version {}{owner}", stat.data_length, stat.version)
}
